//! The gRPC health service. As in etcd 3.5, the server reports that it serves until it stops, even
//! without a leader; `/health` and `/readyz` say more. The exception is a member that is *shedding*
//! its clients, because it is stalled while a majority without it is sound.

use tonic::Status;

use super::edge::Signals;
use crate::health::Health;
use crate::proto::health::health_check_response::ServingStatus;
use crate::proto::health::{HealthCheckRequest, HealthCheckResponse};

/// The health of the server as a whole. No other service name is known.
pub struct HealthService(pub Signals);

impl HealthService {
    /// The present status.
    ///
    /// # Errors
    /// NotFound if the request names a service.
    pub async fn check(&self, request: HealthCheckRequest) -> Result<HealthCheckResponse, Status> {
        if !request.service.is_empty() {
            return Err(Status::not_found("unknown service"));
        }
        Ok(response(self.status()))
    }

    /// The first response to a client that watches the status. The last one is
    /// [`HealthService::stopped`].
    pub fn watch(&self, request: &HealthCheckRequest) -> HealthCheckResponse {
        response(if request.service.is_empty() { self.status() } else { ServingStatus::ServiceUnknown })
    }

    /// The response to a client that watches the status, when the server stops.
    pub fn stopped() -> HealthCheckResponse {
        response(ServingStatus::NotServing)
    }

    /// Turns `Serving` into `NotServing` while the member sends its clients away.
    pub(crate) fn unless_shedding(usual: HealthCheckResponse, health: &Health) -> HealthCheckResponse {
        let is_shedding = usual.status() == ServingStatus::Serving && health.is_shedding();
        if is_shedding { response(ServingStatus::NotServing) } else { usual }
    }

    fn status(&self) -> ServingStatus {
        if *self.0.stopping.borrow() { ServingStatus::NotServing } else { ServingStatus::Serving }
    }
}

fn response(status: ServingStatus) -> HealthCheckResponse {
    HealthCheckResponse { status: status.into() }
}
