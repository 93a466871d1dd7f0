//! The calls of `synod repair` to the damaged member. The *copy* is the backup or the standby that
//! has the lost keys.
//!
//! Apart from the scrub, every call is an [`Offer`]. The member answers it with a [`Receipt`],
//! which lists its first lost keys from a given key on. An offer without a supply of keys is only a
//! question.

use std::thread::sleep;
use std::time::{Duration, Instant};

use bytes::Bytes;
use synod_api::scrub::RepairRequest;
use synod_cli_support::Failure;
use synod_cli_support::progress::ProgressLine;
use synod_client::survey::unless_missing;
use synod_client::words::counted;
use synod_client::{self as client, Client, Repeat};
use synod_ctl::{block_on, scrub};
use synod_database::codec::Codec as _;
use synod_database::outside_copy::{Offer, OutsideCopy, Receipt};
use synod_storage::kv::{Reader, Span};
use synod_storage::mvcc::{Revision, SupplyObstacle, View};

use crate::cluster::decoded;

/// How long a busy member is asked again, and how often.
const BUSY_MAX: Duration = Duration::from_secs(60);
const BUSY_PAUSE: Duration = Duration::from_millis(200);
/// The longest wait for the member to accept the newest revision of a copy. A standby renews its
/// witness within two seconds of a change.
const PROOF_WAIT_MAX: Duration = Duration::from_secs(6);
/// The most rounds of supplying and scrubbing. A failing disk may damage further values in each.
const ROUNDS_MAX: usize = 32;

pub struct Member {
    client: Client,
}

/// What the member lacks.
#[derive(Default)]
pub struct Damage {
    pub lost: Vec<Span>,
    /// Whether earlier versions of some keys are damaged.
    pub has_lost_history: bool,
    /// The other problems that a scrub has reported. If there are any, it may have missed lost
    /// keys.
    pub other_problems: Vec<String>,
}

/// What a copy has given.
#[derive(Default)]
pub struct Repaired {
    /// The revision at which the copy was read; `None` if it was not needed.
    pub revision: Option<Revision>,
    /// The number of keys that can be read again.
    pub restored: u64,
    /// Whether the copy was too old for some range of lost keys.
    pub is_too_old: bool,
    /// See [`Damage::other_problems`]; `None` if no scrub has followed.
    pub other_problems: Option<Vec<String>>,
}

impl Member {
    pub fn new(client: Client) -> Member {
        Member { client }
    }

    /// Fails if the member would refuse a repair, or this copy. Returns the last revision at which
    /// the copy may be read.
    pub fn check(&self, copy: Option<OutsideCopy>) -> Result<Revision, Failure> {
        Ok(self.send(&Offer { copy, ..Offer::default() })?.revision)
    }

    /// Has the member read all its files, so that it knows all its damage.
    pub fn find_damage(&self) -> Result<Damage, Failure> {
        let is_repaired = false;
        self.scrub(is_repaired)
    }

    /// Runs a scrub, and returns the damage. `is_repaired` says that keys have just been supplied.
    fn scrub(&self, is_repaired: bool) -> Result<Damage, Failure> {
        let pass = block_on(scrub::scrub("the member", &self.client))?;
        let mut damage = self.damage()?;
        damage.other_problems = pass.problems;
        // The scrub's sentence about damaged keys or history is dropped if `damage` has those
        // facts. Just after a repair, it may also describe damage that is gone.
        if is_repaired || !damage.lost.is_empty() || damage.has_lost_history {
            damage.other_problems.retain(|problem| *problem != pass.store_damage);
        }
        Ok(damage)
    }

    /// The damage that the member knows of.
    pub fn damage(&self) -> Result<Damage, Failure> {
        let mut damage = Damage::default();
        // A receipt has only the first lost spans, so ask again from the end of the last one.
        let mut next = Some(Bytes::new());
        while let Some(from) = next {
            let receipt = self.send_patiently(&Offer { from, ..Offer::default() })?;
            next = receipt.lost.last().and_then(|span| span.end.clone());
            damage.lost.extend(receipt.lost);
            damage.has_lost_history = receipt.has_lost_history;
        }
        Ok(damage)
    }

    /// Supplies the lost keys from the view of a copy.
    pub fn repair(&self, copy: OutsideCopy, view: &View<impl Reader>) -> Result<Repaired, Failure> {
        let revision = self.shared_revision(copy, view.revision())?;
        let mut repaired = Repaired { revision: Some(revision), ..Repaired::default() };
        for _ in 0..ROUNDS_MAX {
            let before = repaired.restored;
            self.supply_once(copy, view, revision, &mut repaired)?;
            if repaired.restored == before {
                break;
            }
            // The member records a limited number of damaged values, so a scrub may find more.
            let is_repaired = true;
            let damage = self.scrub(is_repaired)?;
            repaired.other_problems = Some(damage.other_problems);
            if damage.lost.is_empty() {
                break;
            }
        }
        Ok(repaired)
    }

    /// The revision at which a copy is read: its `newest` one, or the last that the member accepts.
    /// This waits a little, because the witness or record of the newest one may be on its way.
    fn shared_revision(&self, copy: OutsideCopy, newest: Revision) -> Result<Revision, Failure> {
        let began = Instant::now();
        loop {
            let shared = self.check(Some(copy))?;
            if shared >= newest || began.elapsed() > PROOF_WAIT_MAX {
                return Ok(shared.min(newest));
            }
            sleep(BUSY_PAUSE);
        }
    }

    /// Goes once through the lost keys in their order, and sends the member what the copy has of
    /// them.
    fn supply_once(
        &self,
        copy: OutsideCopy,
        view: &View<impl Reader>,
        revision: Revision,
        repaired: &mut Repaired,
    ) -> Result<(), Failure> {
        let unreadable = |error| Failure::refused(format!("the copy lacks revision {revision}: {error}"));
        let mut progress = ProgressLine::new();
        let mut lost = self.send_patiently(&Offer::default())?.lost;
        while !lost.is_empty() {
            let supply = view.supply(&lost, revision).map_err(unreadable)?;
            // A supply may cover only the first spans. `None` means that it reaches the last key.
            let next = supply.spans.last().and_then(|span| span.end.clone());
            let from = next.clone().unwrap_or_default();
            let receipt = self.send_patiently(&Offer { copy: Some(copy), supply: Some(supply), from })?;
            repaired.restored += receipt.supplied.restored;
            repaired.is_too_old |= receipt.supplied.obstacle == Some(SupplyObstacle::UnknownChanges);
            lost = if next.is_some() { receipt.lost } else { Vec::new() };
            if progress.is_due() {
                progress.show(&format!("Restored {}", counted(repaired.restored as usize, "key")));
            }
        }
        progress.clear();
        Ok(())
    }

    /// Repeats an offer while the member is busy with its damage. The receipt counts the keys that
    /// all attempts have restored.
    fn send_patiently(&self, offer: &Offer) -> Result<Receipt, Failure> {
        let began = Instant::now();
        let mut restored = 0;
        loop {
            let mut receipt = self.send(offer)?;
            restored += receipt.supplied.restored;
            if !receipt.is_examining && receipt.supplied.obstacle != Some(SupplyObstacle::Busy) {
                receipt.supplied.restored = restored;
                return Ok(receipt);
            }
            if began.elapsed() > BUSY_MAX {
                return Err(Failure::refused(
                    "the member has been busy with its damage or with a large deletion for a minute. \
                     `synod status` says what it needs. Run the command again afterwards",
                ));
            }
            sleep(BUSY_PAUSE);
        }
    }

    fn send(&self, offer: &Offer) -> Result<Receipt, Failure> {
        let request = RepairRequest { offer: offer.to_bytes() };
        let send = async |channel| unless_missing(client::scrub(channel).repair(request.clone()).await);
        let answer = block_on(self.client.call_patiently(Repeat::Allowed, send))?;
        let response = answer.ok_or_else(|| Failure::refused("expected a member of Synod 0.1.5 or later"))?;
        decoded(response.receipt)
    }
}
