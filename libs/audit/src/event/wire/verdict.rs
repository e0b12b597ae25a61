//! The protobuf form of a verdict.

use crate::event::Verdict;
use crate::schema::decided_body::Decision;
use crate::schema::{Permitted, Refused};

impl From<&Verdict> for Decision {
    fn from(v: &Verdict) -> Self {
        match v {
            Verdict::Permitted { rule } => Self::Permitted(Permitted { rule: rule.clone() }),
            Verdict::Refused { reason, rule, condition } => {
                Self::Refused(Refused { reason: reason.clone(), rule: rule.clone(), condition: condition.clone() })
            }
        }
    }
}

impl From<Decision> for Verdict {
    fn from(v: Decision) -> Self {
        match v {
            Decision::Permitted(p) => Self::Permitted { rule: p.rule },
            Decision::Refused(r) => Self::Refused { reason: r.reason, rule: r.rule, condition: r.condition },
        }
    }
}
