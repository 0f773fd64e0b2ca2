/// The way in which a command on a collection selects elements, from which a node estimates the
/// size of its reply.
package enum ElementAccess: Hashable, Sendable {
    /// A number of elements that does not depend on the size of the collection.
    case few
    /// The entire value, as for DUMP.
    case all
    case listing(CollectionListing)
    /// Only the number of elements, for which no chunk is needed.
    case count
    /// A page that starts at a cursor.
    case scan
    /// A random sample, which a write removes.
    case random
    /// The fields that the arguments name, with a value in the reply for each.
    case values
    /// The elements at one end, which are removed.
    case pop
    /// One member and the number of members before it.
    case rank
    /// The elements between two ranks or indexes, unless an option selects scores or names.
    case ranks
    /// The members between two scores or names.
    case bounds
    /// The stream entries between two IDs.
    case idRange
}
