/// Within the package the short names do.
package typealias FsyncPolicy = NodeSyncPolicy
package typealias Server = GrepvineServer
package typealias ServerConfiguration = GrepvineServerConfiguration
