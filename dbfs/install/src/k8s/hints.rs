//! Adapts hints to the pods of an installation. They have no shell, and `dbfs up` is of no use there.

use cli::context::Context;
use cli::output::failure::Failure;
use proto::error::ErrorCode;

/// The manifests set this variable to `NAMESPACE/NAME`.
const POD: &str = "DBFS_POD";

pub fn adapt(context: &Context, failure: Failure) -> Failure {
    let Some((namespace, pod)) = context.environment.value(POD).and_then(|pod| pod.split_once('/')) else {
        return failure;
    };
    let lacks_login = matches!(failure.code, ErrorCode::NotLoggedIn | ErrorCode::NoProfile);
    match context.options.endpoints.first() {
        Some(endpoint) if lacks_login => {
            failure.hint(format!("run `kubectl -n {namespace} exec -it {pod} -- dbfs login {endpoint} --user admin`"))
        }
        None if lacks_login => failure.hint("this pod does not connect to DBFS: use a supernode or csi-mounter pod"),
        _ if failure.code == ErrorCode::Unreachable => {
            failure.hint("check that the servers run, and that no network policy blocks this pod")
        }
        _ => failure,
    }
}
