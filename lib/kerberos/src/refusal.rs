//! [`Refusal`]: the errors of the protocol.

use core::fmt;

macro_rules! refusals {
    ($($name:ident = $number:literal, $text:literal;)*) => {
        /// An error with its number in RFC 4120, section 7.5.9.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        #[non_exhaustive]
        pub enum Refusal {
            $(#[doc = concat!("Sent if ", $text, ".")] $name = $number,)*
        }

        impl Refusal {
            /// The error with this number, if it is one of these.
            pub fn of(number: i64) -> Option<Refusal> {
                match number {
                    $($number => Some(Refusal::$name),)*
                    _ => None,
                }
            }
        }

        impl fmt::Display for Refusal {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(match self {
                    $(Refusal::$name => $text,)*
                })
            }
        }
    };
}

refusals! {
    ClientUnknown = 6, "the client is not known";
    ServerUnknown = 7, "the service is not known";
    NeverValid = 11, "the ticket would end before it begins";
    BadOption = 13, "an option is not supported, or not allowed for this ticket";
    NoCommonType = 14, "there is no common encryption type";
    ChecksumUnknown = 15, "the type of the checksum is not supported";
    ClientRevoked = 18, "the client is disabled";
    ServerRevoked = 19, "the service is disabled";
    ProofFailed = 24, "the password or the key is wrong";
    ProofRequired = 25, "pre-authentication is required";
    ServerMismatch = 26, "the ticket to renew is for another service";
    NoService = 27, "the principal is a user, and no service";
    Unavailable = 29, "the principals may be out of date";
    BadIntegrity = 31, "the ticket or the authenticator cannot be decrypted";
    TicketExpired = 32, "the ticket has expired";
    TicketNotYetValid = 33, "the ticket is not valid yet";
    Repeat = 34, "the authenticator is a replay";
    NotUs = 35, "the ticket is for another service";
    BadMatch = 36, "the ticket and the authenticator name different clients";
    Skew = 37, "the clocks are too far apart";
    Modified = 41, "the request does not match its checksum";
    BadKeyVersion = 44, "the ticket has another key version than the service";
    ChecksumMissing = 50, "the request has no checksum";
    TooBigForUdp = 52, "the reply needs TCP";
    Generic = 60, "the request cannot be handled";
    TooLong = 61, "the request is too long";
}

impl core::error::Error for Refusal {}
