/// The interpreter that a node uses for EVAL, EVALSHA and SCRIPT LOAD. The product
/// `GrepvineScripting` provides `.lua`.
public struct NodeScriptEngine: Sendable {
    package let interpreter: any ScriptEngine

    package init(_ interpreter: any ScriptEngine) { self.interpreter = interpreter }
}
