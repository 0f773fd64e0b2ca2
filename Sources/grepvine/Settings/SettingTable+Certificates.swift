import GrepvineServer
import GrepvineTools

/// The flags of `certs` and `dev --secure`, and the address that a node advertises to clients.
extension Setting {
    static let certificates: [Setting] = [
        hosts, expires, secure,
    ]

    static let hosts = Flag<[String]>(
        flag: "hosts", .list(.text("HOST")), .general, for: ["certs create", "certs renew"],
        "Host names and IP addresses by which clients and other nodes reach the nodes. "
            + "localhost, 127.0.0.1 and ::1 are always included.")
    static let expires = Flag<Duration>(
        flag: "expires", .duration(.seconds(1)...(.seconds(3650 * 86_400))), default: .text("365d"),
        .general, for: ["certs create", "certs client", "certs renew"],
        "Time until the certificates expire. The authority is valid for ten years.")
    static let secure = Flag<Bool>(
        flag: "secure", .toggle, .general, for: ["dev"],
        "Require TLS and authentication, with certificates in a temporary directory.")

    static let clientEndpoint: [Setting] = [
        Setting(
            key: "client.host", .host, to: \.node.clientHost, .node, for: serveCommands,
            "Host name advertised to clients, which they verify this node's certificate "
                + "against. Default: --advertise."),
        Setting(
            key: "client.port", .port, to: \.node.clientPort, .node, for: serveCommands,
            "Port advertised to Swift clients and the command line. Default: --port."),
        Setting(
            key: "client.resp_port", .port, to: \.node.clientRESPPort, .node, for: serveCommands,
            "Port advertised to Redis clients. Default: --resp-port."),
    ]
}
