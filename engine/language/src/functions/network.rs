//! IP network functions, using CIDR notation.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use ipnet::IpNet;

use super::signature::{Call, Function, FunctionError, Outcome, Param, Shape};

const PREFIX: Param = Param::new("prefix", Shape::String);

pub const TABLE: &[Function] = &[Function::new(
    "cidrhost",
    &[PREFIX, Param::new("hostnum", Shape::Number)],
    Shape::String,
    host,
)];

fn network(call: &Call, index: usize) -> Result<IpNet, FunctionError> {
    let text = call.text(index)?;
    let network: Result<IpNet, _> = text.parse();
    let invalid =
        |_| FunctionError::at(index, format!("{text:?} is not a CIDR prefix such as 10.0.0.0/8"));
    Ok(network.map_err(invalid)?.trunc())
}

/// Returns the largest number that fits in `bits` bits.
fn ones(bits: u8) -> u128 {
    u128::MAX.checked_shr(128 - u32::from(bits)).unwrap_or(0)
}

/// Returns the host number of the last address in a network.
fn last(network: IpNet) -> u128 {
    ones(network.max_prefix_len() - network.prefix_len())
}

/// Returns the address with the given host number.
fn address(network: IpNet, number: u128) -> IpAddr {
    match network {
        IpNet::V4(network) => Ipv4Addr::from(network.network().to_bits() | number as u32).into(),
        IpNet::V6(network) => Ipv6Addr::from(network.network().to_bits() | number).into(),
    }
}

/// A negative number counts back from the last address.
fn host(call: &Call) -> Outcome {
    let network = network(call, 0)?;
    let number = call.int(1)?;
    let from_end = || last(network).checked_sub(u128::from(number.unsigned_abs()) - 1);
    let place = u128::try_from(number).ok().or_else(from_end);
    let place = place.filter(|place| *place <= last(network));
    let outside = || FunctionError::at(1, format!("{network} has no host numbered {number}"));
    Ok(address(network, place.ok_or_else(outside)?).to_string().into())
}
