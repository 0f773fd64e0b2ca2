/// The interpreter that a node uses for EVAL, EVALSHA and SCRIPT LOAD. The product
/// `GrepvineScripting` provides `.lua`.
public struct NodeScriptEngine: Sendable {
    /// Creates an engine for one node, which uses it on its own thread only.
    package let makeEngine: @Sendable () -> any ScriptEngine

    package init(_ makeEngine: @escaping @Sendable () -> any ScriptEngine) {
        self.makeEngine = makeEngine
    }
}
