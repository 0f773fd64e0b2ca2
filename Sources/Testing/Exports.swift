/// Re-exports the client and the node, so that a test needs only one import.
@_exported public import Grepvine
@_exported public import GrepvineServer
