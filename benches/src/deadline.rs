//! The timeout of unmeasured requests, such as those that load the data set.

use std::time::Duration;

use tokio::time::timeout;

/// Longest time that an unmeasured request may take.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// Returns the result of the request, or an error after ten seconds.
pub(crate) async fn with_timeout<T>(
    request: impl Future<Output = anyhow::Result<T>>,
) -> anyhow::Result<T> {
    let answer = timeout(REQUEST_TIMEOUT, request).await;
    answer.unwrap_or_else(|_| Err(anyhow::anyhow!("no answer within 10 s")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn pending_request_times_out() {
        let error = with_timeout(std::future::pending::<anyhow::Result<()>>()).await.unwrap_err();
        assert_eq!(error.to_string(), "no answer within 10 s");
        assert_eq!(with_timeout(async { Ok(7) }).await.unwrap(), 7);
    }
}
