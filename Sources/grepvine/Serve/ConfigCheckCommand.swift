import GrepvineDistCore
import GrepvineServer
import GrepvineTools

extension Command {
    static let configCheck = Command(
        "config check", summary: "Check whether `serve` accepts its settings and files.",
        details: [
            "Takes the flags, environment and --config file of `serve`, and makes the same checks"
                + " of the settings, certificates, keys and data directory, with the same messages"
                + " and exit codes. Run it as the user that runs the node.",
            "It opens no port and changes no file, so it works while the node runs. It cannot find"
                + " a port or directory that is in use, an address that this machine lacks, a disk"
                + " fault, or a conflict with the cluster.",
        ]
    ) { invocation in
        let plan = try ServePlan(invocation.values, invocation.console)
        let base = plan.base
        let node = plan.base.node
        let seeds = node.seeds.map { "\($0)" }.joined(separator: ", ")
        invocation.console.output.write(
            """
            the settings are valid
              name    \(node.name)
              listen  \(GrepvineAddress(host: base.listenHost, port: base.port))
              seeds   \(seeds.isEmpty ? "none" : seeds)
              data    \(base.dataDirectory ?? "in memory only")
              TLS     \(base.tls == nil ? "off" : (base.tlsMode ?? .require).rawValue)

            """)
        return .success
    }
}
