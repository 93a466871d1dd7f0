//! Requests and replies of Kerberos, tokens of `Negotiate`, key tables, ticket caches and names.

#![no_main]

use std::time::Duration;

use libfuzzer_sys::fuzz_target;
use synod_kerberos::wire::exchange::{self, Exchange, Wish};
use synod_kerberos::wire::negotiate::{self, Offer};
use synod_kerberos::wire::{Key, Name, cache, keytab};
use synod_kerberos::{Account, Kdc, Message, Refused, SKEW};

const NOW: Duration = Duration::from_secs(1_800_000_000);

fuzz_target!(
    init: synod_fuzz::plant(seeds()),
    |input: &[u8]| {
        let _ = (answer(input), login().finish(input), keytab::decode(input), cache::decode(input));
        let _ = exchange::refuse_request(input, &name("krbtgt/R"), NOW);
        let _ = Offer::decode(input).map(|offer| offer.accept(&[(1, key())], NOW, &mut || 1));
        if let Some(name) = str::from_utf8(input).ok().and_then(|text| Name::parse(text, "R").ok()) {
            assert_eq!(Name::parse(&name.to_string(), "OTHER"), Ok(name), "a name survives its own text");
        }
    }
);

fn name(text: &str) -> Name {
    Name::parse(text, "R").expect("it is a name")
}

fn key() -> Key {
    Key::new(17, &[7; 16]).expect("it is a key")
}

fn login() -> Exchange {
    Exchange::log_in(&name("ann"), &key(), Wish::new(name("krbtgt/R")), NOW, &mut || 1)
}

fn answer(request: &[u8]) -> Option<Vec<u8>> {
    let request = exchange::decode_request(request).ok()?;
    let accounts = ["ann", "krbtgt/R"].map(|text| (name(text), Account::new(vec![(1, key())], SKEW)));
    let answer =
        Kdc::new(name("krbtgt/R"), SKEW, accounts.into()).answer(NOW, &request, &mut || 1, &mut |_| Ok(()));
    let refused = |refusal| Message::Refused(Refused::new(refusal, request.body.server, NOW));
    Some(exchange::encode(&answer.map_or_else(refused, Message::Issued)))
}

fn seeds() -> Vec<Vec<u8>> {
    let reply = answer(&login().request()).expect("it is a request");
    let first = login().finish(&reply).expect("it is a ticket");
    let second = Exchange::with_ticket(&first, Wish::new(name("ann")), NOW, &mut || 1).request();
    let mut table = keytab::MAGIC.to_vec();
    keytab::Entry::new(name("HTTP/a"), 1, key()).encode(NOW, &mut table);
    let cache = b"\x05\x04\0\0\0\0\0\x01\0\0\0\x01\0\0\0\x01R\0\0\0\x01a".to_vec();
    vec![login().request(), reply, second, negotiate::offer(&first, NOW, &mut || 1), table, cache]
}
