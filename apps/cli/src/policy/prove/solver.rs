//! Searches for counterexamples with the SMT solver cvc5. There is one query for each combination of principal type,
//! action and resource type in the Cedar schema.

use anyhow::{Context as _, bail};
use cedar_policy::{Authorizer, Decision, Policy, PolicySet, RequestEnv, Schema};
use cedar_policy_symcc::solver::LocalSolver;
use cedar_policy_symcc::{CedarSymCompiler, CompiledPolicy, CompiledPolicySet, Env};
use tally_cli_support::output::UsageError;
use tally_policy::Bundle;

/// The time limit for one query. Queries about typical rules take milliseconds.
const QUERY_TIME_LIMIT: &str = "--tlimit-per=20000";

/// A counterexample request, as text.
pub struct Counterexample {
    pub lines: Vec<String>,
}

/// A bundle's Cedar schema, and the connection to a cvc5 child process.
pub struct Prover {
    schema: Schema,
    compiler: CedarSymCompiler<LocalSolver>,
}

impl Prover {
    pub fn new(bundle: &Bundle) -> anyhow::Result<Self> {
        let (schema, _) =
            Schema::from_cedarschema_str(bundle.schema()).context("the bundle's Cedar schema cannot be read")?;
        let solver = LocalSolver::cvc5_with_args([QUERY_TIME_LIMIT]).map_err(|e| {
            let install = "install it (Debian, Ubuntu: apt-get install cvc5), or set CVC5 to its path";
            UsageError(format!("cannot run the solver cvc5: {e}; {install}"))
        })?;
        Ok(Self { schema, compiler: CedarSymCompiler::new(solver).context("cannot communicate with the cvc5 solver")? })
    }

    /// Finds a request for which the policy fails to evaluate.
    pub async fn find_failure(&mut self, policy: &Policy) -> anyhow::Result<Option<Counterexample>> {
        for env in self.requests() {
            let compiled = CompiledPolicy::compile(policy, &env, &self.schema)?;
            let found = self.compiler.check_never_errors_with_counterexample_opt(&compiled).await;
            if let Some(env) = found.context("cvc5 returned no result")? {
                return Ok(Some(example(&env)));
            }
        }
        Ok(None)
    }

    /// Finds a request that `new` permits and `old` does not.
    pub async fn permits_more(&mut self, new: &PolicySet, old: &PolicySet) -> anyhow::Result<Option<Counterexample>> {
        for env in self.requests() {
            let new_compiled = CompiledPolicySet::compile(new, &env, &self.schema)?;
            let old_compiled = CompiledPolicySet::compile(old, &env, &self.schema)?;
            let found = self.compiler.check_implies_with_counterexample_opt(&new_compiled, &old_compiled).await;
            if let Some(env) = found.context("cvc5 returned no result")? {
                let decide = |set| Authorizer::new().is_authorized(&env.request, set, &env.entities).decision();
                // Confirm the solver's example with a real decision.
                if (decide(new), decide(old)) != (Decision::Allow, Decision::Deny) {
                    bail!("the solver returned an invalid counterexample; please report it:\n{env}");
                }
                return Ok(Some(example(&env)));
            }
        }
        Ok(None)
    }

    fn requests(&self) -> Vec<RequestEnv> {
        self.schema.request_envs().collect()
    }
}

/// Describes a counterexample: its principal, action, resource and context, and the entities that have ancestors.
fn example(env: &Env) -> Counterexample {
    let request = &env.request;
    let uid_text = |uid: Option<&cedar_policy::EntityUid>| uid.map(ToString::to_string).unwrap_or_default();
    let principal = uid_text(request.principal());
    let action = uid_text(request.action());
    let resource = uid_text(request.resource());
    let mut lines = vec![format!("{principal} requests {action} with {resource}")];
    lines.extend(request.context().map(|context| format!("context {context}")));
    for entity in env.entities.iter() {
        let ancestors: Vec<_> =
            env.entities.ancestors(&entity.uid()).into_iter().flatten().map(ToString::to_string).collect();
        if !ancestors.is_empty() {
            lines.push(format!("{} is in {}", entity.uid(), ancestors.join(", ")));
        }
    }
    Counterexample { lines }
}
