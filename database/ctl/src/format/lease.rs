//! Prints the answers to requests about leases, in the formats of etcdctl.
//!
//! `out.message` writes protobuf, and refuses a table. In JSON, the fields of the header stand
//! beside those of the lease (`from_header`), and are not nested as in other answers.

use bytes::Bytes;
use synod_api::etcdserverpb::{
    LeaseGrantResponse, LeaseKeepAliveResponse, LeaseLeasesResponse, LeaseTimeToLiveResponse,
};
use synod_client::json::{self, Object};

use super::fields::Fields;
use super::{Answer, Format, Printer, Written};

impl Answer for LeaseGrantResponse {
    fn write(&self, out: &mut Printer<'_>) -> Written {
        let Self { header, id, ttl, .. } = *self;
        match out.format {
            Format::Simple => out.line(format_args!("lease {id:016x} granted with TTL({ttl}s)")),
            Format::Fields => out.fields(Fields::new().header(header).value("ID", id).value("TTL", ttl)),
            Format::Json => {
                let lease = Object::from_header(header).number_always("ID", id).number_always("TTL", ttl);
                out.json(lease.raw("Error", &json::string(&self.error)))
            }
            _ => out.message(self),
        }
    }
}

impl Answer for LeaseKeepAliveResponse {
    fn write(&self, out: &mut Printer<'_>) -> Written {
        let Self { header, id, ttl } = *self;
        match out.format {
            Format::Simple => out.line(format_args!("lease {id:016x} keepalived with TTL({ttl})")),
            Format::Fields => out.fields(Fields::new().header(header).value("ID", id).value("TTL", ttl)),
            Format::Json => {
                out.json(Object::from_header(header).number_always("ID", id).number_always("TTL", ttl))
            }
            _ => out.message(self),
        }
    }
}

/// The remaining time of a lease.
#[derive(Debug)]
pub struct TimeToLive {
    pub answer: LeaseTimeToLiveResponse,
    /// Whether keys were requested. Then they are listed even if there are none.
    pub with_keys: bool,
}

impl Answer for TimeToLive {
    fn write(&self, out: &mut Printer<'_>) -> Written {
        let LeaseTimeToLiveResponse { header, id, ttl, granted_ttl, ref keys } = self.answer;
        let times = format!("lease {id:016x} granted with TTL({granted_ttl}s), remaining({ttl}s)");
        match out.format {
            // The server gives these times for a lease that does not exist.
            Format::Simple if granted_ttl == 0 && ttl == -1 => {
                out.line(format!("lease {id:016x} already expired"))
            }
            Format::Simple if self.with_keys => {
                let keys: Vec<&[u8]> = keys.iter().map(Bytes::as_ref).collect();
                out.bytes(&[times.as_bytes(), b", attached keys([", &keys.join(&b' '), b"])"])
            }
            Format::Simple => out.line(times),
            Format::Fields => {
                let lease = Fields::new().header(header).value("ID", id).value("TTL", ttl);
                out.fields(
                    lease.value("GrantedTTL", granted_ttl).each(keys, |all, key| all.quoted("Key", key)),
                )
            }
            Format::Json => {
                let keys =
                    if keys.is_empty() { "null".into() } else { json::list(keys.iter().map(json::bytes)) };
                let lease = Object::from_header(header).number_always("id", id).number_always("ttl", ttl);
                out.json(lease.number_always("granted-ttl", granted_ttl).raw("keys", &keys))
            }
            _ => out.message(&self.answer),
        }
    }
}

impl Answer for LeaseLeasesResponse {
    fn write(&self, out: &mut Printer<'_>) -> Written {
        let mut ids = self.leases.iter().map(|lease| lease.id);
        match out.format {
            Format::Simple => {
                out.line(format_args!("found {} leases", ids.len()))?;
                ids.try_for_each(|id| out.line(format_args!("{id:016x}")))
            }
            Format::Fields => {
                out.fields(Fields::new().header(self.header).each(ids, |all, id| all.value("ID", id)))
            }
            Format::Json => {
                let leases = json::list(ids.map(|id| Object::new().number_always("id", id).finish()));
                out.json(Object::from_header(self.header).raw("leases", &leases))
            }
            _ => out.message(self),
        }
    }
}
