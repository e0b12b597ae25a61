//! Keeps the database's user and password current, so that they can be rotated without a restart.
//!
//! The hosts and the database never change while a replica runs: replicas that use different databases could both
//! become the owner.

use std::ops::Deref;
use tokio_postgres::Config;

/// The connection settings from the start, with the last login that could be read.
pub(super) struct Login {
    config: Config,
    /// What was last logged, so that repeated attempts to connect do not repeat it.
    warning: Option<String>,
}

impl Login {
    pub fn new(config: Config) -> Self {
        Self { config, warning: None }
    }

    /// Takes the login from a newly read URL, and returns the settings for the next connection.
    pub fn refresh(&mut self, url: Result<impl Deref<Target = String>, String>) -> Config {
        // The parser's own message may quote a part of the password.
        let parsed = url.and_then(|url| url.parse::<Config>().map_err(|_| "`url_file` holds no valid URL".to_owned()));
        let warning = match parsed {
            Ok(new) => {
                self.adopt(&new);
                let text = "`url_file` names other hosts or another database; only its login applies until a restart";
                (!is_same_database(&self.config, &new)).then(|| text.to_owned())
            }
            Err(cause) => Some(format!("{cause}; the previous database login stays in use")),
        };

        if let Some(text) = &warning
            && warning != self.warning
        {
            tracing::warn!("{text}");
        }
        self.warning = warning;
        self.config.clone()
    }

    fn adopt(&mut self, new: &Config) {
        if let Some(user) = new.get_user()
            && let Some(name) = database_name(&self.config).map(str::to_owned)
        {
            self.config.dbname(name).user(user);
        }
        if let Some(password) = new.get_password() {
            self.config.password(password);
        }
    }
}

/// PostgreSQL's default for the database is the name of the user.
fn database_name(config: &Config) -> Option<&str> {
    config.get_dbname().or(config.get_user())
}

fn is_same_database(one: &Config, other: &Config) -> bool {
    one.get_hosts() == other.get_hosts()
        && one.get_hostaddrs() == other.get_hostaddrs()
        && one.get_ports() == other.get_ports()
        && database_name(one) == database_name(other)
}
