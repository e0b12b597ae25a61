"""The policy and the settings of the exchange in a random history. Amounts are in the smallest unit."""

from decimal import Decimal

from settlement import CHAIN, ETHER, GWEI, TOKEN, USDC

KEY = "wallet"
# BLK has the code of token/BlockingToken.sol.
TOKENS = {"USDC": USDC.lower(), "BLK": "0x" + "b10c" * 10}
THRESHOLDS = {"ETH": ETHER // 10, "USDC": 100 * TOKEN, "BLK": 100 * TOKEN}
APPROVAL_PATHS = [f"m/9/{index}" for index in range(5)]
MAX_FEE = ETHER // 100
MAX_GAS_PRICE = 20 * GWEI
# A withdrawal needs approval above this many thresholds.
APPROVAL_FACTOR = 10
BLK_BUDGET = 100 * TOKEN
# The risk provider objects to payees whose address has these bytes.
RISKY = b"sanctioned"

_SCOPE = f'(principal in Group::"payouts", action == Action::"{{}}", resource == Key::"{KEY}")'.format
RULES = f"""
@id("wallet-gas") permit {_SCOPE("fund_deposit")} when {{ context.tx.asset == "ETH" }};
@id("wallet-funding") permit {_SCOPE("fund_deposit")} when {{ context.tx.to_path like "m/9/*" }};
@id("wallet-sweeps") permit {_SCOPE("consolidate")};
@id("wallet-fillers") permit {_SCOPE("sign")} when {{ context.tx.method == "cancel-nonce" }};
@id("wallet-small") permit {_SCOPE("sign")}
when {{ context.tx.from_path == "m" && (context.tx.amount.lessThanOrEqual(decimal("1"))
        || context.tx.asset != "ETH" && context.tx.amount.lessThanOrEqual(decimal("1000"))) }};
@id("wallet-large") @approvals("2 of treasury") permit {_SCOPE("sign")} when {{ context.tx.from_path like "m/9/*" }};
@id("wallet-risk") forbid {_SCOPE("sign")} when {{ context.tx.method == "transfer" && context.risk.score > 70 }};
"""


def whole(units: int, asset: str) -> str:
    return f"{Decimal(units).scaleb(-18 if asset == 'ETH' else -6).normalize():f}"


def files(addresses: int) -> dict[str, str]:
    paths = f'treasury = ["m"]\ndeposits = {["m/0/*", *APPROVAL_PATHS]}\nmax_index = {addresses - 1}'
    # One step of the clocks renews the budget.
    budget = f'action = "sign"\nasset = "BLK"\nmax = "{whole(BLK_BUDGET, "BLK")}"\nper = "4m"'
    return {
        "assets.toml": f'[[asset]]\nsymbol = "BLK"\nchain = "{CHAIN}"\ncontract = "{TOKENS["BLK"]}"\ndecimals = 6',
        "wallets.toml": f'[[key]]\nname = "{KEY}"\n{paths}',
        "limits.toml": f'[[limit]]\nid = "wallet-budget"\nkey = "{KEY}"\n{budget}',
    }
