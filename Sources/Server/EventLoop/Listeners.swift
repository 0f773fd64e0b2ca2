import GrepvineDistCore
import GrepvineTransport

/// The server's listening TCP sockets.
struct Listeners {
    let rpc: Listener
    /// Nil if the endpoint is disabled, or the node is shutting down.
    var resp: Listener?
    let http: Listener?

    /// Binds all listeners and the gossip socket. RPC (TCP) and gossip (UDP) share a port number,
    /// so port 0 selects a number that is free for both.
    static func bind(
        _ configuration: GrepvineServerConfiguration
    ) throws(SocketError) -> (Listeners, DatagramSocket) {
        let (rpc, datagrams) = try bindClusterPort(configuration.listenHost, configuration.port)
        func listen(on port: UInt16) throws(SocketError) -> Listener {
            try Listener(GrepvineAddress(host: configuration.listenHost, port: port))
        }
        let resp = try configuration.respPort.map(listen(on:))
        let http = try configuration.httpPort.map(listen(on:))
        return (Listeners(rpc: rpc, resp: resp, http: http), datagrams)
    }

    /// Each listener, with its token in the poller.
    var all: [(Listener?, UInt64)] {
        typealias Token = GrepvineServer.PollToken
        return [(rpc, Token.rpc), (resp, Token.resp), (http, Token.http)]
    }

    func close() { for (listener, _) in all { listener?.close() } }

    private static func bindClusterPort(
        _ host: String, _ port: UInt16
    ) throws(SocketError) -> (Listener, DatagramSocket) {
        var retries = 15
        while true {
            let rpc = try Listener(GrepvineAddress(host: host, port: port))
            let address = GrepvineAddress(host: host, port: rpc.local.port)
            do throws(SocketError) {
                return (rpc, try DatagramSocket(address))
            } catch {
                guard port == 0, error.isAddressInUse, retries > 0 else { throw error }
                retries -= 1
            }
        }
    }
}
