/// One import is enough: addresses, levels, failures and the settings of a node come along, and the
/// keys of gossip.
@_exported public import GrepvineDistCore
@_exported public import GrepvineEngine
@_exported public import GrepvineTransport
