//! The key distribution centre with the real cipher, through its bytes. `cargo xtask services`
//! checks it against MIT's programs, and the laboratory against an adversary.

use std::collections::BTreeMap;
use std::time::Duration;

use proptest::prelude::*;
use synod_kerberos::wire::cache::{self, Credential};
use synod_kerberos::wire::exchange::{self, Exchange, NoTicket, Wish};
use synod_kerberos::wire::negotiate::{self, Offer};
use synod_kerberos::wire::{Aes, EncryptionType, Key, Name, keytab};
use synod_kerberos::{Account, Flags, Kdc, Message, Refusal, Refused, SKEW};

const HOUR: Duration = Duration::from_secs(3_600);
const NOON: Duration = Duration::from_secs(1_800_000_000);

struct Realm {
    accounts: BTreeMap<Name, Account<Aes>>,
    now: Duration,
    random: Box<dyn FnMut() -> u64>,
}

fn name(text: &str) -> Name {
    Name::parse(text, "R").unwrap()
}

fn wish(server: &str, options: Flags) -> Wish {
    let mut wish = Wish::new(name(server));
    wish.options = options;
    wish
}

fn refused(refusal: Refusal) -> Result<Credential, NoTicket> {
    Err(NoTicket::Refused(refusal as i64))
}

impl Realm {
    /// Tickets last for 10 hours, and can be renewed for 25.
    fn new(kind: EncryptionType) -> Realm {
        let mut count = 0_u64;
        let mut random = move || {
            count += 1;
            count.wrapping_mul(0x9e37_79b9_7f4a_7c15)
        };
        let accounts = ["ann", "krbtgt/R", "HTTP/a", "HTTP/b"].map(|text| {
            let mut account = Account::new(vec![(1, Key::random(kind, &mut random))], 10 * HOUR);
            account.renewable_max = 25 * HOUR;
            (name(text), account)
        });
        Realm { accounts: accounts.into(), now: NOON, random: Box::new(random) }
    }

    fn answer(&mut self, request: &[u8]) -> Option<Vec<u8>> {
        let (request, kdc) = (
            exchange::decode_request(request).ok()?,
            Kdc::new(name("krbtgt/R"), SKEW, self.accounts.clone()),
        );
        let answer = kdc.answer(self.now, &request, &mut self.random, &mut |_| Ok(()));
        let refused = |refusal| Message::Refused(Refused::new(refusal, request.body.server, self.now));
        Some(exchange::encode(&answer.map_or_else(refused, Message::Issued)))
    }

    fn run(&mut self, exchange: &Exchange) -> Result<Credential, NoTicket> {
        exchange.finish(&self.answer(&exchange.request()).unwrap())
    }

    fn log_in(&mut self, options: Flags) -> Credential {
        let (ann, wish) = (name("ann"), wish("krbtgt/R", options));
        let exchange =
            Exchange::log_in(&ann, &self.accounts[&ann].keys[0].1, wish, self.now, &mut self.random);
        self.run(&exchange).unwrap()
    }

    fn ask(&mut self, earlier: &Credential, server: &str, options: Flags) -> Result<Credential, NoTicket> {
        let exchange = Exchange::with_ticket(earlier, wish(server, options), self.now, &mut self.random);
        self.run(&exchange)
    }

    /// The digest of an accepted token.
    fn accept(&mut self, token: &[u8]) -> Option<[u8; 16]> {
        let offer = Offer::decode(token).ok()?;
        let accepted =
            offer.accept(&self.accounts.get(offer.service())?.keys, self.now, &mut self.random).ok()?;
        assert_eq!(accepted.client, name("ann"));
        Some(accepted.digest)
    }
}

fn flips(bytes: &[u8]) -> impl Iterator<Item = Vec<u8>> {
    (0..bytes.len()).map(|at| {
        let mut changed = bytes.to_vec();
        changed[at] ^= 1 << (at % 7);
        changed
    })
}

// Guarantee (kerberos): No chain of tickets and renewals outlasts the limits of its login.
#[test]
fn renewals_end_at_their_limit_and_no_ticket_outlasts_the_first() {
    let mut realm = Realm::new(EncryptionType::Aes256Sha1);
    let mut first = realm.log_in(Flags::RENEWABLE);
    for (hours, end) in [(9, 19), (18, 25)] {
        realm.now = NOON + hours * HOUR;
        let service = realm.ask(&first, "HTTP/a", Flags::RENEWABLE).unwrap();
        assert_eq!(service.end, first.end);
        first = realm.ask(&first, "krbtgt/R", Flags::RENEW).unwrap();
        assert_eq!(first.end, NOON + end * HOUR);
    }
    assert_eq!(realm.ask(&first, "krbtgt/R", Flags::RENEW), refused(Refusal::BadOption));
    realm.now = first.end;
    assert_eq!(realm.ask(&first, "HTTP/a", Flags::default()), refused(Refusal::TicketExpired));

    let renewable = realm.log_in(Flags::RENEWABLE);
    realm.now = renewable.end + HOUR;
    assert_eq!(realm.ask(&renewable, "krbtgt/R", Flags::RENEW), refused(Refusal::TicketExpired));
}

// Guarantee (kerberos): The ticket of a login has the flags that its client has asked for, as
// Java demands.
#[test]
fn no_option_is_dropped_in_silence() {
    let all = Flags::FORWARDABLE | Flags::PROXIABLE | Flags::MAY_POSTDATE | Flags::RENEWABLE;
    for hours in [0, 8, 10, 11, 25] {
        let mut realm = Realm::new(EncryptionType::Aes256Sha1);
        realm.accounts.get_mut(&name("ann")).unwrap().renewable_max = hours * HOUR;
        let (plain, first) = (realm.log_in(Flags::default()), realm.log_in(all));
        assert!(!realm.ask(&plain, "HTTP/a", all).unwrap().flags.has(all));
        assert_eq!(realm.log_in(Flags::RENEWABLE_OK).flags.has(Flags::RENEWABLE), hours > 10);
        assert_eq!([first.flags & all, realm.ask(&first, "HTTP/a", all).unwrap().flags & all], [all; 2]);
        realm.now += 2 * HOUR;
        let renewed = realm.ask(&first, "krbtgt/R", all | Flags::RENEW).map(|it| (it.flags & all, it.end));
        let expected = (hours > 0).then_some((all, NOON + hours.min(12) * HOUR));
        assert_eq!(renewed, expected.ok_or(NoTicket::Refused(Refusal::TicketExpired as i64)));
    }
}

#[test]
fn a_renewal_keeps_to_a_new_end_that_the_client_names() {
    let mut realm = Realm::new(EncryptionType::Aes256Sha1);
    let first = realm.log_in(Flags::RENEWABLE);
    realm.now += 5 * HOUR;
    for (till, end) in [(10, 15), (12, 12), (20, 15)] {
        let mut wish = wish("krbtgt/R", Flags::RENEW);
        wish.till = NOON + till * HOUR;
        let exchange = Exchange::with_ticket(&first, wish, realm.now, &mut realm.random);
        assert_eq!(realm.run(&exchange).unwrap().end, NOON + end * HOUR);
    }
}

#[test]
fn the_right_key_opens_a_ticket_under_any_version_number() {
    let mut realm = Realm::new(EncryptionType::Aes256Sha1);
    let first = realm.log_in(Flags::default());
    let service = realm.ask(&first, "HTTP/a", Flags::default()).unwrap();
    let offer = Offer::decode(&negotiate::offer(&service, NOON, &mut realm.random)).unwrap();
    let [right, wrong] = ["HTTP/a", "HTTP/b"].map(|text| realm.accounts[&name(text)].keys[0].1.clone());
    for (keys, expected) in [
        (vec![(0, right.clone())], Ok(service.end)),
        (vec![(1, wrong.clone()), (7, right)], Ok(service.end)),
        (vec![(1, wrong.clone())], Err(Refusal::BadIntegrity)),
        (vec![(2, wrong)], Err(Refusal::BadKeyVersion)),
    ] {
        assert_eq!(offer.accept(&keys, NOON, &mut realm.random).map(|accepted| accepted.end), expected);
    }
}

// Guarantee (kerberos): A ticket gets no right that the one before it lacks.
#[test]
fn a_ticket_gains_nothing_on_its_way() {
    let mut realm = Realm::new(EncryptionType::Aes128Sha256);
    let (plain, both) = (realm.log_in(Flags::default()), Flags::RENEWABLE | Flags::FORWARDABLE);
    assert!(!realm.ask(&plain, "HTTP/a", both).unwrap().flags.has(both | Flags::INITIAL));
    assert_eq!(realm.ask(&plain, "krbtgt/R", Flags::FORWARDED), refused(Refusal::BadOption));
    let first = realm.log_in(both);
    let service = realm.ask(&first, "HTTP/a", both).unwrap();
    assert_eq!(service.flags & both, both);
    assert_eq!(realm.ask(&service, "HTTP/b", both), refused(Refusal::NotUs));
    assert_eq!(realm.ask(&service, "krbtgt/R", Flags::RENEW), refused(Refusal::ServerMismatch));
    realm.accounts.remove(&name("ann"));
    assert_eq!(realm.ask(&first, "krbtgt/R", Flags::RENEW), refused(Refusal::ClientUnknown));
}

// Guarantee (kerberos): A changed message gives no other ticket, and no second login.
#[test]
fn a_changed_or_cut_message_is_refused_or_means_the_same() {
    for kind in [EncryptionType::Aes128Sha1, EncryptionType::Aes256Sha384] {
        let mut realm = Realm::new(kind);
        let first = realm.log_in(Flags::default());
        let exchange =
            Exchange::with_ticket(&first, wish("HTTP/a", Flags::default()), NOON, &mut realm.random);
        let request = exchange.request();
        assert!((0..request.len()).all(|length| realm.answer(&request[..length]).is_none()));
        for reply in flips(&request).filter_map(|request| realm.answer(&request)) {
            // The first byte is the tag of an error.
            assert!(reply[0] == 0x7e || exchange.finish(&reply).unwrap().end == first.end);
        }
        let service = realm.run(&exchange).unwrap();
        let token = negotiate::offer(&service, NOON, &mut realm.random);
        let digest = realm.accept(&token).unwrap();
        assert!(flips(&token).filter_map(|token| realm.accept(&token)).all(|other| other == digest));
        let again = negotiate::offer(&service, NOON, &mut realm.random);
        assert_ne!(realm.accept(&again).unwrap(), digest);
    }
}

proptest! {
    #[test]
    fn no_bytes_make_a_decoder_panic(
        beginning in prop::sample::select(vec![&[5, 2, 0, 0, 0, 9][..], &[5, 4, 0, 0], &[0x60], &[0x6a], &[0x6c]]),
        rest in prop::collection::vec(prop_oneof![0..4_u8, any::<u8>()], 0..60),
    ) {
        let bytes = [beginning, &rest].concat();
        let _ = (keytab::decode(&bytes), cache::decode(&bytes));
        prop_assert!(exchange::refuse_request(&bytes, &name("krbtgt/R"), NOON).is_err());
        prop_assert!(exchange::decode_request(&bytes).is_err() && Offer::decode(&bytes).is_err());
    }
}
