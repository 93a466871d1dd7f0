//! The cost of an access in messages (RFC 4120, section 1.5). Each exchange is a request and a
//! reply.

/// The AS exchange, once per user and day.
pub const FIRST_TICKET: u64 = 2;
/// The TGS exchange, once per service.
pub const SERVICE_TICKET: u64 = 2;

/// The AP exchange, for each access.
pub const fn access(mutual: bool) -> u64 {
    if mutual { 2 } else { 1 }
}

/// The first access to the first service: 6 with mutual authentication.
pub const fn first_access(mutual: bool) -> u64 {
    FIRST_TICKET + SERVICE_TICKET + access(mutual)
}

/// The first access takes 2 more if the key distribution centre must first ask for a proof (RFC
/// 4120, section 3.1.3).
pub const fn first_access_unproven(mutual: bool) -> u64 {
    2 + first_access(mutual)
}
