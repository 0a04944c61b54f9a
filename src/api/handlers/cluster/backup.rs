//! Sends a backup of the cluster store.

use std::io::{self, BufWriter, Write};

use crate::api::context::{BodyWriter, RequestContext};
use crate::api::error::ApiResult;
use crate::cluster::coordinator::Coordinator;

/// Streams a backup file. With `is_final`, first stops the cluster's coordinators for good.
pub fn send(context: &RequestContext, coordinator: &Coordinator, is_final: bool) -> ApiResult<()> {
    let backup = coordinator.backup(is_final)?;
    context.stream_response("application/x-ndjson", |body| {
        let mut chunks = BufWriter::new(Chunks(body));
        backup.write(&mut chunks)?;
        chunks.flush()
    });
    Ok(())
}

struct Chunks<'a, 'b>(&'a BodyWriter<'b>);

impl Write for Chunks<'_, '_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.check_not_canceled()?;
        self.0.write_chunk(bytes).map(|()| bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
