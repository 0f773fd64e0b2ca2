/// Re-exports the client and the node, so that a test needs only one import.
@_exported public import GrepvineClient
@_exported public import GrepvineServer
