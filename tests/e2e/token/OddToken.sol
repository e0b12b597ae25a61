// SPDX-License-Identifier: Apache-2.0
pragma solidity 0.8.30;

/// A token that can keep a fee on each transfer, and whose issuer can change a balance without a `Transfer` event.
/// Anybody may act as the issuer.
/// `OddToken.hex` is its deployed code: solc 0.8.30, optimizer on with 200 runs, EVM version london, no metadata.
contract OddToken {
    uint8 public constant decimals = 6;

    mapping(address => uint256) public balanceOf;
    uint256 private feePercent;

    event Transfer(address indexed from, address indexed to, uint256 value);
    event Adjusted(address indexed owner, uint256 previous, uint256 current);

    function setFee(uint256 percent) external {
        feePercent = percent;
    }

    /// Stands for a rebase, or with 0 for the destruction of a balance.
    function scale(address owner, uint256 percent) external {
        uint256 previous = balanceOf[owner];
        balanceOf[owner] = previous * percent / 100;
        emit Adjusted(owner, previous, balanceOf[owner]);
    }

    function mint(address to, uint256 value) external {
        balanceOf[to] += value;
        emit Transfer(address(0), to, value);
    }

    function transfer(address to, uint256 value) external returns (bool) {
        uint256 fee = value * feePercent / 100;
        move(to, value - fee);
        if (fee > 0) move(address(this), fee);
        return true;
    }

    function move(address to, uint256 value) private {
        balanceOf[msg.sender] -= value;
        balanceOf[to] += value;
        emit Transfer(msg.sender, to, value);
    }
}
