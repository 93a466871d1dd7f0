//! Matches each send with its receive, by the frame that both ends have recorded.
//!
//! A frame is identified by its connection and its number on it. A *part* has the records of one
//! call to a member, and is given by its position in [`Gathered`]. Times are nanoseconds.

use std::collections::HashMap;

use synod_api::inspect::departure::Outcome;
use synod_api::inspect::record::Event;
use synod_api::inspect::{Frame, Item, Step};

use super::clocks::Flight;
use super::gathered::{Gathered, nanos};

/// A message whose sending was recorded. Times are on the clock of their part.
pub struct Message<'a> {
    /// The part that sent it.
    pub part: usize,
    /// The effect of the step that sent it.
    pub send: &'a Item,
    /// When it was handed to the network or given up, and which of these. `None` while its sender
    /// holds it back.
    pub departure: Option<(i64, Outcome)>,
    /// The frame in which it left, if it did.
    frame: Option<Frame>,
    /// The part that received it, and when.
    pub arrival: Option<(usize, i64)>,
}

/// A member has noticed a change of its link to a peer.
pub struct LinkChange {
    pub part: usize,
    pub time: i64,
    pub peer: u64,
    pub is_up: bool,
}

#[derive(Default)]
pub struct Messages<'a> {
    pub all: Vec<Message<'a>>,
    pub link_changes: Vec<LinkChange>,
    /// Positions in `all`, by the sender's part and its id for the message.
    by_id: HashMap<(usize, u64), usize>,
    /// Positions in `all` of the messages that have left in a frame.
    by_frame: HashMap<Frame, usize>,
    /// The highest number of a frame that was received, by the id of its connection.
    received_up_to: HashMap<u64, u64>,
}

impl<'a> Messages<'a> {
    pub fn of(gathered: &'a Gathered) -> Messages<'a> {
        let mut messages = Messages::default();
        // The frame, the part and the time of each receive.
        let mut receives = Vec::new();
        for (part, records) in gathered.parts.iter().map(|part| &part.records).enumerate() {
            for record in records {
                let time = nanos(record.time);
                match &record.event {
                    Some(Event::Step(step)) => {
                        messages.add_step(part, time, step);
                        if let Some(frame) = step.input.as_ref().and_then(|input| input.frame) {
                            receives.push((frame, part, time));
                        }
                    }
                    Some(Event::Departure(departure)) => {
                        let Some(&position) = messages.by_id.get(&(part, departure.message)) else {
                            continue;
                        };
                        let message = &mut messages.all[position];
                        message.departure = Some((time, departure.outcome()));
                        message.frame = departure.frame;
                        if let Some(frame) = departure.frame {
                            messages.by_frame.insert(frame, position);
                        }
                    }
                    _ => {}
                }
            }
        }

        // The sender's part may come after the receiver's, so all sends must be known first.
        for (frame, part, time) in receives {
            messages.received_up_to.insert(frame.connection, frame.number);
            if let Some(position) = messages.by_frame.get(&frame) {
                messages.all[*position].arrival = Some((part, time));
            }
        }
        messages
    }

    fn add_step(&mut self, part: usize, time: i64, step: &'a Step) {
        if let Some(link) = step.input.as_ref().filter(|input| input.kind == "link") {
            self.link_changes.push(LinkChange { part, time, peer: link.peer, is_up: link.number == 1 });
        }
        for send in step.effects.iter().filter(|effect| effect.kind == "send") {
            self.by_id.insert((part, send.message), self.all.len());
            self.all.push(Message { part, send, departure: None, frame: None, arrival: None });
        }
    }

    /// The position of the message of a send.
    pub fn sent(&self, part: usize, send: &Item) -> usize {
        self.by_id[&(part, send.message)]
    }

    /// The position of the message of a receive, if its sending was recorded.
    pub fn received(&self, receive: &Item) -> Option<usize> {
        self.by_frame.get(&receive.frame?).copied()
    }

    /// Whether a message has arrived, even if that was not recorded: a connection loses no frame
    /// before one that it delivers.
    pub fn has_arrived(&self, message: &Message<'_>) -> bool {
        let Some(frame) = message.frame else { return false };
        self.received_up_to.get(&frame.connection).is_some_and(|last| *last >= frame.number)
    }

    /// The messages with a recorded departure and arrival, from which the clocks are aligned.
    pub fn flights(&self) -> impl Iterator<Item = Flight> {
        self.all.iter().filter_map(|message| {
            let (left, _) = message.departure?;
            let (to, arrived) = message.arrival?;
            Some(Flight { from: message.part, left, to, arrived })
        })
    }
}
