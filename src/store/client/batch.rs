//! Cuts many operations into transactions that the store accepts.

use super::transaction::Operation;

/// The approximate size of a transaction, in bytes.
const TRANSACTION_BYTES: usize = 1024 * 1024;
/// What an operation takes besides its value, in bytes.
const OVERHEAD: usize = 256;

/// Operations in their order, in parts of about 1 MiB.
#[derive(Default)]
pub struct Batch {
    /// The operations of each transaction.
    pub parts: Vec<Vec<Operation>>,
    bytes: usize,
}

impl Batch {
    /// Adds an operation whose value has this length.
    pub fn add(&mut self, operation: Operation, bytes: usize) {
        self.add_together([operation], bytes);
    }

    /// Adds operations that must be in one transaction.
    pub fn add_together(&mut self, operations: impl IntoIterator<Item = Operation>, bytes: usize) {
        let bytes = bytes + OVERHEAD;
        match self.parts.last_mut() {
            Some(last) if self.bytes + bytes <= TRANSACTION_BYTES => {
                last.extend(operations);
                self.bytes += bytes;
            }
            _ => {
                self.parts.push(operations.into_iter().collect());
                self.bytes = bytes;
            }
        }
    }
}
