/// One element of an encoded `GrepQuery`. A property of a common type is named by its key path, so
/// that the codec does not change when one is added.
package enum GrepField: Sendable {
    package typealias Path<Value> = any WritableKeyPath<GrepQuery, Value> & Sendable

    case text(Path<String>)
    case optionalText(Path<String?>)
    case texts(Path<[String]>)
    case count(Path<Int>)
    case optionalCount(Path<Int?>)
    /// An age, or else an absolute time.
    case bound(Path<Duration?>, Path<GrepvineTime?>)
    case switches, output, binary, keyPrefix, contentType, atLeast, consistency, order, grouping
    case partitions
}
