import GrepvineDataTypes
import GrepvineDistCore
public import GrepvineEngine

extension NodeScriptEngine {
    /// Lua 5.1 with the `redis`, `cjson`, `cmsgpack`, `bit` and `struct` libraries, as in Redis.
    ///
    ///     configuration.node.scriptEngine = .lua
    public static let lua = NodeScriptEngine(LuaEngine())
}

/// Runs each script in a new Lua state, so it has no state of its own.
struct LuaEngine: ScriptEngine {
    func run(
        _ script: [UInt8], keys: [[UInt8]], arguments: ArraySlice<[UInt8]>,
        in space: inout Workspace, assuming assume: ScriptAssumption?
    ) -> OperationReply {
        ScriptRun.run(script, keys: keys, arguments: arguments, in: &space, assuming: assume)
    }

    func compileError(in script: [UInt8]) -> String? { ScriptRun.fault(in: script) }
}
