//! Tells an operator how far a change has come. Writes nothing.

use std::time::Duration;

use super::Call;
use super::admission::needs_joining;
use crate::protocol::{Progress, Refusal};

impl Call<'_> {
    /// Reads how far the change has come.
    pub(crate) async fn progress(&mut self) -> Result<Progress, Refusal> {
        let view = self.inspect().await?;
        self.progress_of(&view)
    }

    /// How long opening would wait: one quarantine if the new set needs the added node, and
    /// otherwise not at all.
    pub(crate) async fn time_to_open(&mut self) -> Result<Duration, Refusal> {
        let view = self.inspect().await?;
        let is_past_opening = matches!(self.progress_of(&view)?, Progress::Closing | Progress::Done);
        if is_past_opening || !needs_joining(&view) {
            return Ok(Duration::ZERO);
        }

        Ok(view.plan.new.quarantine)
    }
}
