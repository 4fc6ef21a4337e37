//! The socket `admin.sock` in the data folder, through which its owner saves, replaces and verifies the tree.

use std::fs::File;
use std::io;
use std::os::fd::AsRawFd as _;
use std::path::PathBuf;

use axum::Router;
use axum::extract::{DefaultBodyLimit, RawQuery, State};
use axum::http::StatusCode;
use axum::routing::{get, put};
use base::model::SpaceRefusal;
use base::space::{Machine as _, Replicated as _};
use bytes::Bytes;
use config::UnixSockets;
use node::unix_socket;
use server::replica::Replica;
use snapshot::{ImportError, SPACE_BYTES_MAX, import_tree, pack_tree};
use support::tasks::blocking;
use zookeeper_tree::Tree;

/// The answer to the commands for agents, such as `snapshot save` and `status`.
const ONLY_ROUTE: &str = "this server reads zoo.cfg and is no agent. GET /v1/internal/zookeeper/tree \
    saves its tree, PUT restores it, and the word srvr at the port for clients shows its state";
const HAS_DATA: &str = "the tree has data already; ?overwrite replaces it";

type Failure = (StatusCode, String);

/// Serves the socket until the future is dropped. Clients don't need it, and some file systems can't have one.
pub(super) async fn serve(folder: PathBuf, replica: Replica) {
    let served = async {
        // The real path may be too long for the address of a socket.
        let folder = File::open(&folder)?;
        let path = format!("/proc/self/fd/{}/admin.sock", folder.as_raw_fd());
        let (listener, _file) = unix_socket::open(
            path.as_ref(),
            &UnixSockets { mode: Some(0o600), ..UnixSockets::default() },
        )?;
        let routes = Router::new()
            .route("/v1/internal/zookeeper/tree", get(save).put(replace))
            .route("/v1/internal/verify", put(verify))
            .fallback(|| async { (StatusCode::NOT_FOUND, ONLY_ROUTE) });
        axum::serve(
            listener,
            routes.layer(DefaultBodyLimit::max(SPACE_BYTES_MAX)).with_state(replica),
        )
        .await
    };
    let ended: io::Result<()> = served.await;
    if let Err(error) = ended {
        tracing::warn!(%error, "cannot open admin.sock, so this server takes no import and gives no backup");
    }
}

async fn verify(State(replica): State<Replica>) -> Result<String, Failure> {
    let verified = replica
        .verify()
        .await
        .map_err(|error| (StatusCode::SERVICE_UNAVAILABLE, error.to_string()))?;
    Ok(serde_json::json!(verified).to_string())
}

/// With `?stale`, this needs no quorum.
async fn save(State(replica): State<Replica>, query: RawQuery) -> Result<Vec<u8>, Failure> {
    let tree = replica.space::<Tree>();
    if !is_set("stale", &query)? {
        tree.barrier()
            .await
            .map_err(|error| (StatusCode::SERVICE_UNAVAILABLE, error.to_string()))?;
    }
    let encode = move || {
        let rows = tree.read().rows();
        pack_tree(rows)
    };
    blocking(encode)
        .await
        .map_err(io::Error::other)
        .flatten()
        .map_err(|error| (StatusCode::INTERNAL_SERVER_ERROR, error.to_string()))
}

async fn replace(
    State(replica): State<Replica>,
    query: RawQuery,
    body: Bytes,
) -> Result<(), Failure> {
    import_tree(&replica, &body, is_set("overwrite", &query)?).await.map_err(|error| {
        let status = match error {
            ImportError::Refused(SpaceRefusal::HasData) => {
                return (StatusCode::CONFLICT, HAS_DATA.to_owned());
            }
            ImportError::Unavailable(_) | ImportError::Refused(SpaceRefusal::Interrupted) => {
                StatusCode::SERVICE_UNAVAILABLE
            }
            _ => StatusCode::BAD_REQUEST,
        };
        (status, error.to_string())
    })
}

/// Reads the only parameter of a request.
fn is_set(name: &str, query: &RawQuery) -> Result<bool, Failure> {
    match query.0.as_deref().filter(|query| !query.is_empty()).map(|query| query.strip_prefix(name))
    {
        None | Some(Some("=false")) => Ok(false),
        Some(Some("" | "=" | "=true")) => Ok(true),
        _ => Err((StatusCode::BAD_REQUEST, format!("the only parameter is {name}"))),
    }
}
