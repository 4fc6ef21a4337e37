//! The decoders of definitions, with the signatures that the library has released.

use agent::CheckSpec;
use base::model::Service;
use definitions::DefinitionError;
use serde_json::Value;

/// [`definitions::service_in_file`] with a text as its error.
///
/// # Errors
///
/// One line that names the field and the rule that it breaks.
pub fn parse_service(value: &Value) -> Result<(Service, Vec<CheckSpec>), String> {
    definitions::service_in_file(value).map_err(DefinitionError::into_text)
}

/// [`definitions::check_in_file`] with a text as its error.
///
/// # Errors
///
/// The same as for [`parse_service`].
pub fn parse_check(value: &Value) -> Result<CheckSpec, String> {
    definitions::check_in_file(value).map_err(DefinitionError::into_text)
}
