//! Opens sockets. Errors have only their codes, as those of a driver that knows nothing of oprc.

use std::error::Error;

use wasip3::sockets::ip_name_lookup::resolve_addresses;
use wasip3::sockets::types::{
    IpAddress, IpAddressFamily, IpSocketAddress, Ipv4SocketAddress, TcpSocket, UdpSocket,
};

pub async fn connect(host: &str, port: u16) -> Result<TcpSocket, Box<dyn Error>> {
    let found = resolve_addresses(host.to_owned()).await?;
    let address = found.into_iter().find_map(|address| match address {
        IpAddress::Ipv4(address) => Some(Ipv4SocketAddress { port, address }),
        IpAddress::Ipv6(_) => None,
    });
    let address = address.ok_or("no IPv4 address")?;

    let socket = TcpSocket::create(IpAddressFamily::Ipv4)?;
    socket.connect(IpSocketAddress::Ipv4(address)).await?;
    Ok(socket)
}

pub fn can_listen_or_use_udp() -> bool {
    let socket = TcpSocket::create(IpAddressFamily::Ipv4).unwrap();
    socket.listen().is_ok() || UdpSocket::create(IpAddressFamily::Ipv4).is_ok()
}
