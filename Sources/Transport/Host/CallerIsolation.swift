/// Keeps the optimiser from removing an `async` function's hop back to its caller's actor.
///
/// Swift 6.3.1 removes a hop that only a `throw` follows, or only the `return` of a specialised
/// function, although the caller of a `nonisolated(nonsending)` function relies on it
/// (swiftlang/swift#88687). A later call that may have effects keeps the hop. A function that awaits
/// anything but another `nonisolated(nonsending)` function therefore defers this call.
@inline(never)
package func keepCallerIsolation() { _ = Task.isCancelled }
