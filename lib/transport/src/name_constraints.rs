//! The name constraints of an authority (RFC 5280, 4.2.1.10), by Go's rules.
//!
//! webpki refuses every URI, e-mail address and subject under a constraint of its kind. Go compares
//! the first two, and ignores constraints of kinds that it does not know unless they are critical.
//! It also lets a domain stand for its subdomains in every kind of constraint.
//!
//! A name or constraint that cannot be read is refused, so a doubt never admits a certificate.

use std::net::Ipv4Addr;
use std::sync::Arc;

use rustls::{CertificateError, Error, OtherError};
use x509_parser::asn1_rs::{Any, Class, Tag};
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::GeneralName;
use x509_parser::oid_registry::OID_X509_EXT_NAME_CONSTRAINTS;
use x509_parser::prelude::FromDer as _;

/// The most comparisons of names with constraints for one handshake. Go has the same number.
pub(crate) const COMPARISONS_MAX: usize = 250_000;

/// A chain is refused because of the name constraints of one of its authorities.
#[derive(Debug, thiserror::Error)]
#[error(
    "expected only names that the constraints of the authority {authority:?} allow, found {found}: \
     make the certificate with other names, or let another authority sign it"
)]
pub(crate) struct NameConstraintViolation {
    authority: String,
    found: String,
}

/// Checks the alternative names of the certificates `below` an authority. Comparisons are taken
/// from `budget`.
pub(crate) fn check_names(
    authority: &X509Certificate<'_>,
    below: &[&X509Certificate<'_>],
    budget: &mut usize,
) -> Result<(), Error> {
    let violation = |found: String| {
        let violation = NameConstraintViolation { authority: authority.subject().to_string(), found };
        Error::from(CertificateError::Other(OtherError(Arc::new(violation))))
    };
    let extension = authority.get_extension_unique(&OID_X509_EXT_NAME_CONSTRAINTS);
    let Some(extension) = extension.map_err(|_| CertificateError::BadEncoding)? else { return Ok(()) };
    let constraints = Constraints::read(extension.value, extension.critical).ok_or_else(|| {
        violation("constraints that are malformed, or critical and of an unknown kind".into())
    })?;
    for certificate in below {
        let names = certificate.subject_alternative_name().map_err(|_| CertificateError::BadEncoding)?;
        for name in names.iter().flat_map(|names| &names.value.general_names) {
            *budget = budget
                .checked_sub(constraints.permitted.len() + constraints.excluded.len())
                .ok_or_else(|| violation("too many names to compare".into()))?;
            if constraints.allow(name) != Some(true) {
                return Err(violation(name.to_string().escape_debug().to_string()));
            }
        }
    }
    Ok(())
}

#[derive(Default)]
struct Constraints<'a> {
    permitted: Vec<GeneralName<'a>>,
    excluded: Vec<GeneralName<'a>>,
}

impl<'a> Constraints<'a> {
    /// x509-parser's own reader drops a list that it cannot read, which would permit every name.
    fn read(extension: &'a [u8], is_critical: bool) -> Option<Constraints<'a>> {
        let Ok(([], sequence)) = Any::from_der(extension) else { return None };
        let mut constraints = Constraints::default();
        for list in elements(&sequence)? {
            let bases = match (list.class(), list.tag()) {
                (Class::ContextSpecific, Tag(0)) => &mut constraints.permitted,
                (Class::ContextSpecific, Tag(1)) => &mut constraints.excluded,
                _ => return None,
            };
            for subtree in elements(&list)? {
                let base = GeneralName::try_from(elements(&subtree)?.into_iter().next()?).ok()?;
                let is_usable = match base {
                    GeneralName::DNSName(domain) => is_domain_constraint(domain),
                    GeneralName::URI(domain) => is_domain_constraint(domain) && !is_address(domain),
                    GeneralName::RFC822Name(address) if address.contains('@') => mailbox(address).is_some(),
                    GeneralName::RFC822Name(domain) => is_domain_constraint(domain),
                    GeneralName::IPAddress(network) => is_network(network),
                    GeneralName::Invalid(..) => false,
                    _ => !is_critical,
                };
                bases.push(is_usable.then_some(base)?);
            }
        }
        (constraints.permitted.len() + constraints.excluded.len() > 0).then_some(constraints)
    }

    /// `None` if the name cannot be compared.
    fn allow(&self, name: &GeneralName<'_>) -> Option<bool> {
        let is_readable = match name {
            GeneralName::DNSName(domain) => is_domain(domain),
            GeneralName::RFC822Name(address) => mailbox(address).is_some(),
            GeneralName::IPAddress(address) => matches!(address.len(), 4 | 16),
            GeneralName::Invalid(..) => false,
            GeneralName::URI(_) => true,
            _ => return Some(true),
        };
        is_readable.then_some(())?;
        let is_same_kind =
            |base: &&GeneralName<'_>| std::mem::discriminant(*base) == std::mem::discriminant(name);
        for base in self.excluded.iter().filter(is_same_kind) {
            if is_within(name, base)? || wildcard_covers(name, base) {
                return Some(false);
            }
        }
        let permitted = self.permitted.iter().filter(is_same_kind);
        let matches: Vec<bool> = permitted.map(|base| is_within(name, base)).collect::<Option<_>>()?;
        Some(matches.is_empty() || matches.contains(&true))
    }
}

/// The elements within a DER element.
fn elements<'a>(outer: &Any<'a>) -> Option<Vec<Any<'a>>> {
    let (mut rest, mut elements) = (outer.header.is_constructed().then_some(outer.data)?, Vec::new());
    while !rest.is_empty() {
        let (after, element) = Any::from_der(rest).ok()?;
        elements.push(element);
        rest = after;
    }
    Some(elements)
}

/// Compares a name with a constraint of its kind. `None` if that is impossible.
fn is_within(name: &GeneralName<'_>, base: &GeneralName<'_>) -> Option<bool> {
    Some(match (name, base) {
        (GeneralName::DNSName(name), GeneralName::DNSName(base)) => is_in_domain(name, base),
        (GeneralName::URI(uri), GeneralName::URI(base)) => is_in_domain(domain_of_uri(uri)?, base),
        (GeneralName::RFC822Name(address), GeneralName::RFC822Name(base)) => {
            let (user, domain) = mailbox(address)?;
            match mailbox(base) {
                Some(only) => user == only.0 && domain.eq_ignore_ascii_case(only.1),
                None => is_in_domain(domain, base),
            }
        }
        (GeneralName::IPAddress(address), GeneralName::IPAddress(base)) => {
            let (network, mask) = base.split_at(base.len() / 2);
            let mut bytes = address.iter().zip(network).zip(mask);
            address.len() == network.len() && bytes.all(|((own, network), mask)| (own ^ network) & mask == 0)
        }
        _ => return None,
    })
}

/// A constraint that begins with a dot covers only subdomains, and an empty one everything.
fn is_in_domain(name: &str, base: &str) -> bool {
    let mut labels = name.rsplit('.');
    let mut ends_with = |wanted: &str| {
        labels.next().is_some_and(|label| wanted.is_empty() || label.eq_ignore_ascii_case(wanted))
    };
    base.is_empty() || base.rsplit('.').all(&mut ends_with)
}

/// Whether a wildcard is valid for a host that the constraint names. Go checks this since 1.24.11.
fn wildcard_covers(name: &GeneralName<'_>, base: &GeneralName<'_>) -> bool {
    let (GeneralName::DNSName(name), GeneralName::DNSName(base)) = (name, base) else { return false };
    let parents = name.strip_prefix("*.").zip(base.split_once('.'));
    parents.is_some_and(|(parent, (_, of_base))| parent.eq_ignore_ascii_case(of_base))
}

fn is_domain(text: &str) -> bool {
    let is_label = |label: &str| !label.is_empty() && label.bytes().all(|byte| byte.is_ascii_graphic());
    text.is_empty() || text.split('.').all(is_label)
}

fn is_domain_constraint(text: &str) -> bool {
    text != "." && is_domain(text.strip_prefix('.').unwrap_or(text))
}

fn is_address(host: &str) -> bool {
    host.contains(':') || host.parse::<Ipv4Addr>().is_ok()
}

/// An address followed by a mask, which has all its ones before its zeros.
fn is_network(network: &[u8]) -> bool {
    let mask = network[network.len() / 2..].iter();
    let bits = mask.flat_map(|byte| (0..8).rev().map(move |bit| byte >> bit & 1));
    matches!(network.len(), 8 | 32) && bits.skip_while(|bit| *bit == 1).all(|bit| bit == 0)
}

/// The user and the domain of an e-mail address. Users in quotes or with escapes are not read.
fn mailbox(address: &str) -> Option<(&str, &str)> {
    let (user, domain) = address.split_once('@')?;
    let is_atom = |atom: &str| !atom.is_empty() && consists_of(atom, "!#$%&'*+-/=?^_`{|}~");
    (user.split('.').all(is_atom) && is_domain(domain)).then_some((user, domain))
}

/// The host of a URI, if it is a domain. `None` also where readers of URIs could disagree.
fn domain_of_uri(uri: &str) -> Option<&str> {
    let (scheme, rest) = uri.split_once("://")?;
    let authority = rest.split(['/', '?', '#']).next()?;
    let (user, host) = authority.split_once('@').unwrap_or(("", authority));
    let (host, port) = host.split_once(':').unwrap_or((host, ""));
    let is_escape = |rest: &str| rest.bytes().take(2).filter(u8::is_ascii_hexdigit).count() == 2;
    let is_plain = scheme.starts_with(|first: char| first.is_ascii_alphabetic())
        && consists_of(scheme, "+-.")
        && consists_of(user, "-._~:")
        && consists_of(host, "-._*")
        && port.bytes().all(|byte| byte.is_ascii_digit())
        && uri.bytes().all(|byte| byte.is_ascii_graphic())
        && uri.split('%').skip(1).all(is_escape);
    (is_plain && !host.is_empty() && is_domain(host) && !is_address(host)).then_some(host)
}

/// Whether a text has only letters, digits and these signs.
fn consists_of(text: &str, signs: &str) -> bool {
    text.chars().all(|sign| sign.is_ascii_alphanumeric() || signs.contains(sign))
}
