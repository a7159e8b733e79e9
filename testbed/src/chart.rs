//! The `chart-schema` command: generates the Helm chart's schema and the reference pages of the manual.

mod attribute_docs;
pub(crate) mod monitoring_docs;
pub(crate) mod schema;

use std::fs;
use std::process::ExitCode;

use holdfast_config::generated_docs::{chart_restart_keys, with_key_tables};
use holdfast_host::toolchain::workspace;

/// Regenerates the tables of keys and RADIUS attributes, the references of metrics and alerts, and the
/// chart's schema and restart keys.
pub fn write_schema() -> Result<ExitCode, Box<dyn std::error::Error>> {
    let page = workspace().join("docs/configuration.md");
    let text = with_key_tables(&fs::read_to_string(&page)?)
        .map_err(|error| format!("{}: {error}", page.display()))?;
    fs::write(page, text)?;
    let page = workspace().join(attribute_docs::PAGE);
    fs::write(&page, attribute_docs::with_attribute_tables(&fs::read_to_string(&page)?)?)?;
    fs::write(workspace().join("helm/values.schema.json"), schema::text())?;
    fs::write(workspace().join("helm/restart-keys.yaml"), chart_restart_keys())?;
    for (path, text) in monitoring_docs::pages()? {
        fs::write(workspace().join(path), text)?;
    }
    Ok(ExitCode::SUCCESS)
}
