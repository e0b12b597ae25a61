"""entry_points.py PROGRAMS EMPTY_FOLDER: tests the agent, the PKCS#11 module and their kinds of key on one cluster."""

import agent_api
import agent_guards
import agent_health
import agent_manual
import agent_openapi
import agent_wallets
import batches
import cluster
import exchange
import jwks
import jwts
import keys
import pkcs11
import schemes
import transit

AGENT = (agent_manual, agent_guards, agent_openapi, agent_wallets)
MODULES = (keys, jwts, *AGENT, exchange, batches, transit, jwks, pkcs11, schemes, agent_health)

if __name__ == "__main__":
    # The tests of agent_api.py run on their own, but other modules use its keys and rules.
    policies = (agent_api, *MODULES)
    rules, limits = ("\n".join(getattr(module, name, "") for module in policies) for name in ("RULES", "LIMITS"))
    cluster.main(rules, limits, MODULES, {"contracts.toml": batches.CONTRACTS})
