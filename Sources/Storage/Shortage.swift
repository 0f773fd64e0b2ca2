/// A resource of the machine whose lack keeps a store from adding a segment.
package enum Shortage: Sendable {
    case diskSpace
    /// The limit on open files.
    case descriptors
    /// The limit on memory mappings, or on the address space.
    case mappings
}
