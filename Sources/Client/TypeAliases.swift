/// Short names for the public `Grepvine…` types, for use within the package.
package typealias Client = GrepvineClient
package typealias ClientConfiguration = GrepvineClientConfiguration
package typealias Session = GrepvineSession
