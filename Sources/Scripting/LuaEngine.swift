import GrepvineDataTypes
import GrepvineDistCore
public import GrepvineEngine

extension NodeScriptEngine {
    /// Lua 5.1 with the `redis`, `cjson`, `cmsgpack`, `bit` and `struct` libraries, as in Redis.
    ///
    ///     configuration.node.scriptEngine = .lua
    public static let lua = NodeScriptEngine(LuaEngine())
}

/// The Lua implementation of `ScriptEngine`. It is stateless: each script runs in a new
/// interpreter.
struct LuaEngine: ScriptEngine {
    func run(
        _ script: [UInt8], keys: [[UInt8]], arguments: ArraySlice<[UInt8]>,
        in context: inout TransactionContext, assuming assume: ScriptAssumption?
    ) -> CommandReply {
        LuaScriptRun.run(script, keys: keys, arguments: arguments, in: &context, assuming: assume)
    }

    func compileError(in script: [UInt8]) -> String? { LuaScriptRun.compileError(in: script) }
}
