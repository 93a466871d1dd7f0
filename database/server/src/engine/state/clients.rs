//! The clients that wait for replies of the core and of the apply thread.

use std::collections::HashMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

use synod_database::node::Reply;
use synod_database::watch::WatchOutput;
use synod_machine::RequestId;
use tokio::sync::{mpsc, oneshot, watch};

/// A response of the member.
#[derive(Debug)]
pub enum ClientResponse {
    Reply(Reply),
    /// The published view is fresh enough: the client may read it.
    ReadAllowed,
}

/// How a client waits.
#[derive(Debug)]
pub enum Waiter {
    /// It waits for one response, which comes with the id of the request.
    Once(oneshot::Sender<(RequestId, ClientResponse)>),
    /// It waits for the outputs of its watches.
    Watches(mpsc::UnboundedSender<WatchOutput>),
}

#[derive(Debug)]
pub struct Clients {
    /// The clients by request. It is `None` once the member has stopped.
    waiting: Mutex<Option<HashMap<u64, Waiter>>>,
    /// How many of the clients are [`Waiter::Once`]. It is the member's measure of its load.
    once: AtomicUsize,
    stopped: watch::Sender<bool>,
}

impl Default for Clients {
    fn default() -> Self {
        Clients {
            waiting: Mutex::new(Some(HashMap::new())),
            once: AtomicUsize::new(0),
            stopped: watch::Sender::new(false),
        }
    }
}

impl Clients {
    /// Registers clients. After [`Clients::close`] they are dropped, which signals that no response
    /// will come.
    pub fn register(&self, clients: impl IntoIterator<Item = (RequestId, Waiter)>) {
        if let Some(waiting) = &mut *self.lock() {
            for (id, waiter) in clients {
                self.once.fetch_add(usize::from(matches!(waiter, Waiter::Once(_))), Ordering::Relaxed);
                let former = waiting.insert(id.0, waiter);
                assert!(former.is_none(), "expected a new request id, found {id:?} again");
            }
        }
    }

    /// Roughly how many clients wait for one response.
    pub fn waiting(&self) -> usize {
        self.once.load(Ordering::Relaxed)
    }

    /// Delivers responses. Those for clients that have gone, or were answered before, are dropped.
    pub fn respond(&self, responses: impl IntoIterator<Item = (RequestId, ClientResponse)>) {
        let mut waiting = self.lock();
        let Some(waiting) = &mut *waiting else { return };
        for (id, response) in responses {
            match (waiting.get(&id.0), response) {
                (Some(Waiter::Watches(outputs)), ClientResponse::Reply(Reply::Watch(output))) => {
                    // The connection may have gone.
                    let _ = outputs.send(output);
                }
                (Some(Waiter::Once(_)), response) => {
                    if let Some(Waiter::Once(client)) = waiting.remove(&id.0) {
                        self.once.fetch_sub(1, Ordering::Relaxed);
                        // The client may have gone.
                        let _ = client.send((id, response));
                    }
                }
                _ => {}
            }
        }
    }

    /// Removes a watch stream.
    pub fn remove(&self, id: RequestId) {
        if let Some(waiting) = &mut *self.lock() {
            waiting.remove(&id.0);
        }
    }

    /// Drops all clients, now and later: the member has stopped.
    pub fn close(&self) {
        self.lock().take();
        self.stopped.send_replace(true);
    }

    /// Resolves when the member has stopped.
    pub async fn closed(&self) {
        // This fails without a sender only, and `self` holds it.
        let _ = self.stopped.subscribe().wait_for(|stopped| *stopped).await;
    }

    /// Ends all watch streams; their clients connect to another member.
    pub fn end_watches(&self) {
        if let Some(waiting) = &mut *self.lock() {
            waiting.retain(|_, waiter| !matches!(waiter, Waiter::Watches(_)));
        }
    }

    fn lock(&self) -> MutexGuard<'_, Option<HashMap<u64, Waiter>>> {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn once() -> (Waiter, oneshot::Receiver<(RequestId, ClientResponse)>) {
        let (client, answer) = oneshot::channel();
        (Waiter::Once(client), answer)
    }

    fn completed(id: u64) -> [(RequestId, ClientResponse); 1] {
        [(RequestId(id), ClientResponse::Reply(Reply::Completed))]
    }

    // Guarantee (api): Each request gets exactly one response.
    #[test]
    fn each_client_gets_its_answer_once() {
        let clients = Clients::default();
        let (first, mut first_answer) = once();
        let (second, mut second_answer) = once();
        clients.register([(RequestId(1), first), (RequestId(2), second)]);
        // Responses to a client that has gone or never came, and second ones, are dropped.
        clients.register([(RequestId(3), once().0)]);
        [3, 7, 2, 2].into_iter().for_each(|id| clients.respond(completed(id)));
        assert!(matches!(
            second_answer.try_recv(),
            Ok((RequestId(2), ClientResponse::Reply(Reply::Completed)))
        ));
        assert_eq!(first_answer.try_recv().unwrap_err(), oneshot::error::TryRecvError::Empty);
        clients.respond([(RequestId(1), ClientResponse::ReadAllowed)]);
        assert!(matches!(first_answer.try_recv(), Ok((RequestId(1), ClientResponse::ReadAllowed))));
    }

    #[test]
    fn a_stream_gets_every_output_until_it_is_forgotten() {
        let clients = Clients::default();
        let (outputs, mut taken) = mpsc::unbounded_channel();
        let stream = RequestId(u64::MAX);
        clients.register([(stream, Waiter::Watches(outputs))]);
        let output = |revision| WatchOutput::Created { id: 0, revision };
        let respond =
            |revision| clients.respond([(stream, ClientResponse::Reply(Reply::Watch(output(revision))))]);
        respond(1);
        respond(2);
        clients.remove(stream);
        respond(3);
        let told: Vec<WatchOutput> = std::iter::from_fn(|| taken.try_recv().ok()).collect();
        assert_eq!(told, [output(1), output(2)]);
    }

    // Guarantee (api): No request is left waiting when a member stops.
    #[test]
    fn after_the_end_nobody_waits_in_vain() {
        let clients = Clients::default();
        let (early, mut early_answer) = once();
        let (late, mut late_answer) = once();
        clients.register([(RequestId(1), early)]);
        clients.close();
        clients.register([(RequestId(2), late)]);
        clients.respond(completed(2));
        for answer in [&mut early_answer, &mut late_answer] {
            assert_eq!(answer.try_recv().unwrap_err(), oneshot::error::TryRecvError::Closed);
        }
    }
}
