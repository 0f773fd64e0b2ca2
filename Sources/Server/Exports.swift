/// Re-exports addresses, consistency levels, errors, node settings and gossip keys, so that an
/// application needs only one import.
@_exported public import GrepvineDistCore
@_exported public import GrepvineNodeCore
@_exported public import GrepvineTransport
