package import GrepvineDistCore

/// Selects the documents to search by their metadata: the user's scope, key prefix, key globs,
/// content type and write time.
package struct DocumentSelector: Sendable {
    private let keys: KeySelector
    private let scope: KeyScope?
    private let contentType: ContentType?
    private let notBefore: WallTime?

    package init(_ query: GrepQuery) {
        keys = KeySelector(query)
        scope = query.scope
        contentType = query.filter.contentType
        notBefore = query.filter.notBefore
    }

    /// Returns whether a document passes all filters. The globs are the most expensive and are
    /// tested last.
    package func admits(
        key: UnsafeRawBufferPointer, contentType type: ContentType, written: WallTime
    ) -> Bool {
        if type.isHidden { return false }
        if let contentType, contentType != type.unchunked {
            guard contentType == .anyCollection, type.isCollection else { return false }
        }
        if let notBefore, written < notBefore { return false }
        if let scope, unsafe !scope.contains(key.bytes) { return false }
        return unsafe keys.admits(inPlace: key)
    }
}
