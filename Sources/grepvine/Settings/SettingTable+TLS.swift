import GrepvineServer
import GrepvineTools

/// The settings for TLS and authentication.
extension Setting {

    static let tls: [Setting] = [
        Setting(
            key: "tls", .choice(of: NodeTLSMode.self), to: \.tlsMode, .security, for: serveCommands,
            "Use of TLS by a node with certificates. accept: connects in plaintext, accepts both. "
                + "prefer: connects with TLS, accepts both. require: TLS only. Default: require."
                + " In a file, write it beside dotted keys such as tls.dir."),
        Setting(
            key: "tls.node_name", .text("NAME"), to: \.tlsNodeName, .security, for: serveCommands,
            "Common name (CN) of the certificates that identify members of the cluster."),
        Setting(
            key: "auth", .choice(["on", "off"]), to: \.requiresAuthentication, .security,
            for: serveCommands,
            "Whether clients must present a password, a token or a certificate. Default: on if "
                + "TLS is required, otherwise off."),
        insecure,
    ]

    static let insecure = Setting(
        key: "insecure", .toggle, to: \.allowsInsecure, .security,
        "Allow listening beyond loopback without TLS, authentication and encrypted gossip. "
            + "Any client can then read and change all data.")
}

extension NodeTLSMode: SettingValue {}
