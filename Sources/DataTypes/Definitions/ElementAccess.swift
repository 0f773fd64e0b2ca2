/// The elements of a collection that a command needs. This selects the command's in-place and
/// chunked handlers, and gives the expected size of its reply.
package enum ElementAccess: Hashable, Sendable {
    /// The action on a list element that is found by its index or its contents.
    package enum ListSearch: Sendable { case replace, insert, remove, locate }

    /// The entire collection, which is correct for any command but loads every chunk.
    case all
    case listing(CollectionListing)
    /// Only the number of elements, which is the reply.
    case count
    /// A page that starts at a cursor.
    case scan
    /// A random sample, which a write removes.
    case random
    /// The element that the first argument names.
    case one
    /// The elements that the arguments name. The reply is the sum of the replies for each alone.
    case each
    /// The elements that the arguments name, with at most a few numbers in the reply for each.
    case several
    /// The fields that the arguments name, with a value in the reply for each.
    case values
    /// The fields of `FIELD VALUE…`. With `countsNew`, the reply is the number of new fields.
    case pairs(countsNew: Bool)
    /// The fields after `FIELDS NUMFIELDS`, each of which has `step` arguments.
    case fields(step: Int)
    /// The members of `ZAddArguments`.
    case scores(isIncrement: Bool)
    /// The members of `LONGITUDE LATITUDE MEMBER…` at the end of the arguments.
    case locations
    /// One member and the number of members before it.
    case rank(isReversed: Bool)
    /// The elements between two ranks or indexes.
    case ranks(isReversed: Bool)
    /// A range whose kind and direction are options.
    case range
    case scoreRange(isReversed: Bool)
    /// Only the number of members between two scores.
    case scoreCount
    case lexRange
    case push(atHead: Bool)
    case pop(atHead: Bool)
    /// The list element at an index.
    case index
    /// The list elements outside two indexes, which are removed.
    case trim
    case search(ListSearch)
    /// The end of a stream, to which an entry is added.
    case newEntry
    /// The stream entries between two IDs.
    case idRange
}
