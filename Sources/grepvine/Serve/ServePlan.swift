import GrepvineServer
import GrepvineTools
import GrepvineTransport

/// The nodes that `serve` starts. Creating a plan makes every check that needs no port and changes
/// no file, so `config check` only creates one (docs/design/membership.md).
struct ServePlan {
    /// The configuration of the process.
    let base: GrepvineServerConfiguration
    let nodes: [GrepvineServerConfiguration]
    /// The nodes' span sink, not yet started; nil without a trace endpoint.
    let spanExporter: SpanExporter?

    init(_ values: ResolvedSettings, _ console: Console) throws {
        var base = try GrepvineServerConfiguration(values)
        try base.useGossipKeys(values, console)
        spanExporter = try SpanExporter.configured(values, console, name: base.node.name)
        base.spanSink = spanExporter
        self.base = base
        nodes = try PerCoreNodes.configurations(base, count: values[.cores])
        let hasDirectory = try base.dataDirectory.map { [nodes] in
            try PerCoreDataDirectory.check($0, cores: nodes.count)
        }
        for var node in nodes {
            // A directory that `serve` is going to create holds nothing to check.
            if hasDirectory == false { node.dataDirectory = nil }
            do {
                try node.checkStartup()
            } catch let error as SocketError {
                throw CommandError("\(error)", .temporaryFailure)
            }
        }
    }

    /// Binds the ports and loads the data directory. The settings have been checked, so an error
    /// comes from the environment, such as a port that is in use.
    func servers(_ values: ResolvedSettings) throws(CommandError) -> [GrepvineServer] {
        let parent = nodes.count > 1 ? base.dataDirectory : nil
        do {
            if let parent { try PerCoreDataDirectory.create(parent) }
            let servers = try nodes.map {
                try GrepvineServer($0, log: LogWriter(values, name: $0.node.name))
            }
            if let parent { try PerCoreDataDirectory.recordCoreCount(parent, cores: nodes.count) }
            return servers
        } catch let error as DataDirectoryError where error.isPermanent {
            throw CommandError("\(error)")
        } catch {
            throw CommandError("\(error)", .temporaryFailure)
        }
    }
}
