import CLua
import GrepvineDataTypes
import GrepvineDistCore
public import GrepvineNodeCore

extension NodeScriptEngine {
    /// Lua 5.1 with the `redis`, `cjson`, `cmsgpack`, `bit` and `struct` libraries, as in Redis.
    ///
    ///     configuration.node.scriptEngine = .lua
    public static let lua = NodeScriptEngine { LuaEngine() }
}

/// The Lua implementation of `ScriptEngine`. Scripts that run with the same rights share an
/// interpreter, which keeps them in compiled form. It is replaced after a run that could affect
/// later ones (docs/design/data-types.md).
final class LuaEngine: ScriptEngine {
    static let maxMemory = 32 << 20
    private static let outOfMemory = "OOM not enough memory to start the Lua interpreter"
    private static let maxInterpreters = 8

    /// The idle interpreters, least recently used first. Users must not share one: Lua stores equal
    /// strings once, so a script at its memory limit can test which strings earlier runs have left.
    private var interpreters: [(permissions: TransactionPermissions?, lua: OpaquePointer)] = []
    private(set) var interpreterCount = 0

    deinit { for interpreter in interpreters { grepvine_lua_close(interpreter.lua) } }

    func run(
        _ script: ArraySlice<UInt8>, keys: Slice<ArgumentVector>, arguments: Slice<ArgumentVector>,
        in context: inout TransactionContext
    ) -> CommandReply {
        let permissions = context.permissions
        return withUnsafeMutablePointer(to: &context) { context in
            let run = LuaScriptRun(context)
            let reply = withScript(script, for: run, permissions) { lua, state, isCompiled in
                guard isCompiled else { return run.errorReply(state) }
                let savepoint = context.pointee.beginSavepoint()
                defer { context.pointee.end(savepoint, keepingWrites: run.hasReturned) }
                return run.execute(in: lua, state, keys: keys, arguments: arguments)
            }
            return reply ?? .error(Self.outOfMemory)
        }
    }

    func compileError(in script: [UInt8]) -> String? {
        withScript(script[...], for: nil, nil) { _, state, isCompiled -> String? in
            guard !isCompiled, let error = lua_tolstring(state, -1, nil) else { return nil }
            return "ERR Error compiling script (new function): \(String(cString: error))"
        } ?? .some(Self.outOfMemory)
    }

    /// Calls `body` with the script's function on the stack, or with the compiler's error. Returns
    /// nil if no interpreter can be created.
    private func withScript<Result>(
        _ script: ArraySlice<UInt8>, for run: LuaScriptRun?, _ permissions: TransactionPermissions?,
        _ body: (_ lua: OpaquePointer, _ state: OpaquePointer, _ isCompiled: Bool) -> Result
    ) -> Result? {
        let index = interpreters.lastIndex { $0.permissions == permissions }
        guard let lua = index.map({ interpreters.remove(at: $0).lua }) ?? open() else { return nil }
        defer { endRun(in: lua, permissions) }
        let state = grepvine_lua_begin(lua, run.map { Unmanaged.passUnretained($0).toOpaque() })!
        let failed = script.withUnsafeBytes { bytes in
            grepvine_lua_load(
                lua, bytes.baseAddress?.assumingMemoryBound(to: CChar.self), bytes.count)
        }
        return withExtendedLifetime(run) { body(lua, state, failed == 0) }
    }

    private func endRun(in lua: OpaquePointer, _ permissions: TransactionPermissions?) {
        guard grepvine_lua_end(lua) == 1 else { return grepvine_lua_close(lua) }
        if interpreters.count == Self.maxInterpreters {
            grepvine_lua_close(interpreters.removeFirst().lua)
        }
        interpreters.append((permissions, lua))
    }

    private func open() -> OpaquePointer? {
        interpreterCount += 1
        let version = ServerVersion.redisVersion
        // `redis.REDIS_VERSION_NUM` has one byte per version component.
        let number = version.split(separator: ".").reduce(0) { $0 << 8 | (Int32($1) ?? 0) }
        let call: grepvine_lua_call = {
            Unmanaged<LuaScriptRun>.fromOpaque($0!).takeUnretainedValue().call($1!, $2)
        }
        return grepvine_lua_open(Self.maxMemory, version, number, call) {
            Unmanaged<LuaScriptRun>.fromOpaque($0!).takeUnretainedValue().spend(Int($1)) ? 1 : 0
        }
    }
}
