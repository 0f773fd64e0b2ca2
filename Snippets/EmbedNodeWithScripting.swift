// An embedded node that runs Lua scripts. Add the product GrepvineScripting beside GrepvineNode.

import GrepvineScripting
import GrepvineServer

var configuration = GrepvineServerConfiguration()
// Without this line the node replies to EVAL with an error, and the application needs no Lua.
configuration.node.scriptEngine = .lua

// Redis clients can send scripts until the task is cancelled.
try await GrepvineServer(configuration).run()
