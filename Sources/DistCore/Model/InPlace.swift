/// A field that makes the compiler use the enclosing struct where it is stored.
///
/// The compiler copies a whole struct to the stack to call a getter on it, even a noncopyable one,
/// unless the struct is also *address-only*. A field of an existential type makes it so. Large state
/// that requests touch has this field, or is a class (docs/design/node.md).
package struct InPlace: ~Copyable, Sendable {
    private let existential: (any Sendable)? = nil

    package init() {}
}
