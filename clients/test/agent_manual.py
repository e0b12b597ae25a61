"""The programs in the agent's manual, which use curl and jq."""

import subprocess

import agent_api
import cluster
from agent_api import keys, new_agent
from eth_account import Account

PAGE = "docs/integrate/agent.md"


class Manual(agent_api.AgentTest):
    def test_the_programs_of_the_manual_run(self) -> None:
        agent = new_agent()
        config = cluster.code_blocks(PAGE, "toml")[0].replace(":8200", ":0")
        agent.config.write_text(config.replace("my-cluster/client/profile.toml", str(cluster.shared().profile)))
        self.assertIn("is valid", cluster.shared().run(f"agent --config {agent.config} --check"))
        with agent:
            pay, data_key = (
                ["bash", "-c", program.replace("http://127.0.0.1:8200", agent.url)]
                for program in cluster.code_blocks(PAGE, "sh")
            )
            first, again, unwrapped = (
                subprocess.check_output(program, cwd=agent.folder, text=True) for program in (pay, pay, data_key)
            )
        self.assertEqual(Account.recover_transaction(first.strip()), keys()["hot"]["address"])
        self.assertEqual((again, unwrapped), (first, "unwrapped 32 bytes\n"))
        agent.token_file.write_text("wrong\n")
        for program in (pay, data_key):
            refused = [part.replace(agent.url, self.agent.url) for part in program]
            done = subprocess.run(refused, cwd=agent.folder, capture_output=True, text=True, check=False)
            self.assertEqual((done.returncode, "unwrapped" in done.stdout), (22, False), done.stderr)


if __name__ == "__main__":
    cluster.main(agent_api.RULES, agent_api.LIMITS)
