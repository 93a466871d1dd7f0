//! Makes the HTTP clients for S3: whom they trust, and how long they wait.
//!
//! One time limit for all requests would be too long for a piece, whose delay leaves a gap, or too
//! short for a part of a snapshot on a slow link.

use std::io;
use std::time::Duration;

use async_trait::async_trait;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
    ReqwestConnector,
};
use object_store::{Certificate, ClientOptions};
use reqwest::Method;

/// A request fails if nothing arrives for this long. Members retain history for a backup twice as
/// long, which leaves time for another attempt.
const SILENCE_MAX: Duration = Duration::from_secs(30);
/// The library does not show the progress of an upload, so each gets as much time as it would need
/// at this rate.
const UPLOAD_BYTES_PER_SECOND_MIN: u64 = 32 << 10;
/// The time limit for the POST that ends an upload in parts. Some servers say nothing while they
/// join the parts of a snapshot.
const JOINING_MAX: Duration = Duration::from_secs(900);

#[derive(Debug)]
pub struct Connector {
    /// The certificate authorities that are trusted beside the system's.
    pub authorities: Vec<Certificate>,
    pub uses_tls: bool,
}

impl Connector {
    fn client(&self, options: ClientOptions) -> object_store::Result<HttpClient> {
        let options = self.authorities.iter().cloned().fold(options, ClientOptions::with_root_certificate);
        let needs_system = self.uses_tls && self.authorities.is_empty();
        match ReqwestConnector::default().connect(&options) {
            // The library fails on a system without authorities, even if it would use none of them.
            Err(_) if !needs_system => {
                ReqwestConnector::default().connect(&options.with_no_system_certificates(true))
            }
            client => client,
        }
    }
}

impl HttpConnector for Connector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(Watched {
            downloads: self.client(options.clone().with_read_timeout(SILENCE_MAX))?,
            uploads: self.client(options.clone())?,
        }))
    }
}

/// An HTTP client that gives each request a time limit that suits it.
#[derive(Debug)]
struct Watched {
    /// The client for requests without a body. It has a limit on silence.
    downloads: HttpClient,
    /// The client for the others. It has no such limit, which would also count the time in which
    /// the body is sent.
    uploads: HttpClient,
}

#[async_trait]
impl HttpService for Watched {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let bytes = request.body().content_length() as u64;
        if bytes == 0 {
            return self.downloads.execute(request).await;
        }
        let patience = match *request.method() {
            Method::POST => JOINING_MAX,
            _ => SILENCE_MAX + Duration::from_secs(bytes / UPLOAD_BYTES_PER_SECOND_MIN),
        };
        let Ok(response) = tokio::time::timeout(patience, self.uploads.execute(request)).await else {
            let problem = format!("no answer to an upload of {bytes} bytes within {} s", patience.as_secs());
            return Err(HttpError::new(HttpErrorKind::Timeout, io::Error::other(problem)));
        };
        response
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::Instant;

    use super::*;

    #[derive(Debug)]
    struct Silent;

    #[async_trait]
    impl HttpService for Silent {
        async fn call(&self, _: HttpRequest) -> Result<HttpResponse, HttpError> {
            std::future::pending().await
        }
    }

    async fn seconds_until_failure(bytes: usize) -> u64 {
        let service = Watched { downloads: HttpClient::new(Silent), uploads: HttpClient::new(Silent) };
        let mut request = HttpRequest::new(vec![0; bytes].into());
        *request.method_mut() = Method::PUT;
        let began = Instant::now();
        assert_eq!(service.call(request).await.unwrap_err().kind(), HttpErrorKind::Timeout);
        began.elapsed().as_secs()
    }

    // Guarantee (recovery): An upload of a small piece that S3 never answers ends before members
    // give up the history that the backup lacks. A part of a snapshot gets time for a slow link.
    #[tokio::test(start_paused = true)]
    async fn the_time_for_an_upload_grows_with_its_size() {
        assert_eq!(seconds_until_failure(1_000).await, 30);
        assert_eq!(seconds_until_failure(32 << 20).await, 1_054);
    }
}
