//! Serves HTTP/1.1, with or without TLS, to untrusted clients, with limits on time, size and concurrency.
//!
//! [`start`] takes a listener, the [`Options`] and a handler. The handler is a synchronous function that may block.
//! A connection carries one request.
//!
//! | failure | result |
//! |---|---|
//! | The TLS handshake fails, or the timeout expires. | The connection is closed. |
//! | The request is malformed or too large. | The status is 4xx, and the handler is not called. |
//! | The handler returns an error. | The status is 500, and the body is empty. |
//! | A file cannot be read to its end. | The connection is closed before `Content-Length` is reached. |

mod accept;
mod connection;
mod handler;
mod options;
mod progress;
#[cfg(test)]
mod tests;
pub mod tls;

use std::io;
use std::net::TcpListener;

pub use handler::{Body, Request, Response, Sink};
pub use hyper::{Method, StatusCode};
pub use options::{Options, Privileges};

/// Serves `listener` from a background thread until the process exits.
///
/// `handler` runs in a separate thread for each request. The text of its error is not sent to the client.
pub fn start(
    listener: TcpListener,
    options: Options,
    handler: impl Fn(Request) -> io::Result<Response> + Send + Sync + 'static,
) -> io::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_io().enable_time().build()?;
    listener.set_nonblocking(true)?;
    let listener = {
        let _context = runtime.enter();
        tokio::net::TcpListener::from_std(listener)?
    };
    let handlers = handler::Runner::new(options.name, options.max_connections, handler);
    std::thread::Builder::new()
        .name(options.name.into())
        .spawn(move || runtime.block_on(accept::run(listener, options, handlers)))?;
    Ok(())
}
