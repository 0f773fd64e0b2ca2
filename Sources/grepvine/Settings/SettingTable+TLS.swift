import GrepvineServer
import GrepvineTools

/// The settings for TLS and authentication.
extension Setting {
    private static let tlsCommands = ["serve", "config show"] + clientCommands

    static let tls: [Setting] = [
        Setting(
            key: "tls.dir", .raw("DIR"), default: .none, .security, for: tlsCommands,
            "Directory written by `grepvine certs create`; turns TLS on. A node uses ca.pem, "
                + "node.pem, node-key.pem and gossip.key; other commands use ca.pem and, if "
                + "present, admin.pem and admin-key.pem."),
        Setting(
            key: "tls.ca", .raw("FILE"), default: .none, .security, for: tlsCommands,
            "PEM file of the certificate authorities to trust; turns TLS on."),
        Setting(
            key: "tls.cert", .raw("FILE"), default: .none, .security, for: tlsCommands,
            "PEM file of the certificate to present, followed by its intermediates."),
        Setting(
            key: "tls.key", .raw("FILE"), default: .none, .security, for: tlsCommands,
            "PEM file of the unencrypted private key of --tls-cert."),
        Setting(
            key: "tls", .choice(of: NodeTLSMode.self), to: \.tlsMode, .security,
            for: ["serve", "config show"],
            "Use of TLS by a node with certificates. accept: connects in plaintext, accepts both. "
                + "prefer: connects with TLS, accepts both. require: TLS only. Default: require."),
        Setting(
            key: "tls.nodeName", .text("NAME"), to: \.tlsNodeName, .security,
            for: ["serve", "config show"],
            "Common name (CN) of the certificates that identify members of the cluster."),
        Setting(
            key: "auth", .choice(["on", "off"]), to: \.requiresAuthentication, .security,
            for: ["serve", "config show"],
            "Whether clients must present a password, a token or a certificate. Default: on if "
                + "TLS is required, otherwise off."),
        Setting(
            key: "insecure", .toggle, to: \.allowsInsecure, .security,
            for: ["serve", "dev", "config show"],
            "Allow listening beyond loopback without TLS, authentication and encrypted gossip. "
                + "Any client can then read and change all data."),
    ]
}

extension NodeTLSMode: SettingConvertible {}
