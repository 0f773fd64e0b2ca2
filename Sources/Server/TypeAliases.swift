/// Short names for public types, for use inside the package.
package typealias FsyncPolicy = NodeSyncPolicy
package typealias Server = GrepvineServer
package typealias ServerConfiguration = GrepvineServerConfiguration
