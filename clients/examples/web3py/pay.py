"""Sends an ERC-20 transfer with web3.py, using Tigertally's JSON-RPC endpoint as a remote signer.

Usage: pay.py CERTIFICATES SIGNER CHAIN TOKEN TO AMOUNT
  CERTIFICATES  directory with ca.pem, client.pem and client.key
  SIGNER        URL of the signing endpoint ([rpc] in node.toml), with the path /geth
  CHAIN         URL of an Ethereum node
Prints one line of JSON: the sender, hash, status and recipient's balance, or the error.
"""

import json
import sys
from pathlib import Path

from web3 import HTTPProvider, Web3
from web3.exceptions import Web3RPCError
from web3.types import TxParams, Wei

ABI = json.loads(
    """[
  {"type": "function", "name": "transfer", "stateMutability": "nonpayable",
   "inputs": [{"name": "to", "type": "address"}, {"name": "value", "type": "uint256"}],
   "outputs": [{"name": "", "type": "bool"}]},
  {"type": "function", "name": "balanceOf", "stateMutability": "view",
   "inputs": [{"name": "owner", "type": "address"}], "outputs": [{"name": "", "type": "uint256"}]}
]"""
)


def main() -> int:
    certificates, signer_url, chain_url, token_address, to, amount = sys.argv[1:]
    ca, cert, key = (str(Path(certificates) / name) for name in ("ca.pem", "client.pem", "client.key"))
    tls = {"verify": ca, "cert": (cert, key)}
    remote = Web3(HTTPProvider(signer_url, request_kwargs=tls))
    chain = Web3(HTTPProvider(chain_url))
    token = chain.eth.contract(Web3.to_checksum_address(token_address), abi=ABI)
    sender, receiver = remote.eth.accounts[0], Web3.to_checksum_address(to)
    fee = chain.eth.gas_price
    transaction: TxParams = {
        "from": sender,
        "to": token.address,
        "data": token.encode_abi("transfer", args=[receiver, int(amount)]),
        "value": Wei(0),
        "nonce": chain.eth.get_transaction_count(sender),
        "chainId": chain.eth.chain_id,
        "gas": 300_000,
        "maxFeePerGas": Wei(2 * fee),
        "maxPriorityFeePerGas": Wei(1),
    }
    try:
        signed = remote.eth.sign_transaction(transaction)
    except Web3RPCError as error:
        # web3.py preserves the JSON-RPC error: its code, its message, and `data` with the reason, rule and request ID.
        print(json.dumps({"refused": error.rpc_response["error"] if error.rpc_response else str(error)}))
        return 3
    sent = chain.eth.send_raw_transaction(signed["raw"])
    receipt = chain.eth.wait_for_transaction_receipt(sent)
    balance = str(token.functions.balanceOf(receiver).call())
    print(json.dumps({"from": sender, "hash": sent.hex(), "status": receipt["status"], "balance": balance}))
    return 0


sys.exit(main())
