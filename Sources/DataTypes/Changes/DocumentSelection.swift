package import GrepvineDistCore

/// The documents of one key that the search of a deletion or expiry has selected
/// (docs/design/jobs.md).
///
/// In a hit, `matches` is the number of elements that the lines name, and each line is an encoded
/// `ElementRemoval`. A hash that is one document has a line that names no element.
package enum DocumentSelection: Equatable, Sendable {
    /// The whole key.
    case key(isHash: Bool)
    /// Some of the many documents of a collection. Unless `isComplete`, there were too many for the
    /// hit, and the removals cover only the first.
    case elements(removals: [[UInt8]], isComplete: Bool)

    /// A hash with more fields than this holds many documents, whatever its values are.
    package static let maxFieldsOfDocument = 128

    package init(_ hit: GrepHit) {
        guard hit.matches > 0 else {
            self = .key(isHash: !hit.lines.isEmpty)
            return
        }
        self = .elements(
            removals: hit.lines.map(\.bytes), isComplete: hit.matches == hit.matchingLines)
    }

    /// Collects the selected elements of a collection, in the order of its text.
    package struct Builder {
        private let type: GrepvineContentType
        private var removals: [ElementRemoval] = []
        private var groups = ElementRemoval(.stream, chunk: ElementRemoval.groupMarker)
        private var lastPart = -1
        private var count = 0
        private var bytes = 0

        /// The size at which further elements are left to another search.
        private static let maxBytes = 4 << 20
        /// The limit on the elements of one removal, each of which may need a chunk of its own.
        /// `finish` needs no less. A list has one removal for each chunk instead.
        private static let maxElements = DocumentSelection.maxFieldsOfDocument

        package init(_ type: GrepvineContentType) { self.type = type }

        /// - Parameters:
        ///   - part: The index of the element's part of the collection.
        ///   - chunk: The name of the chunk that holds that part; empty if the root does.
        package mutating func add(
            _ element: DecodedElements.Element, of decoded: DecodedElements, part: Int,
            chunk: [UInt8]
        ) {
            guard bytes < Self.maxBytes else { return }
            guard !element.isGroup else {
                return groups.elements.append(CollectionElement(ElementRemoval.groupMarker))
            }
            let isList = type == .list
            if isList ? part != lastPart : count % Self.maxElements == 0 {
                removals.append(ElementRemoval(type, chunk: isList ? chunk : []))
            }
            let text = Array(decoded.text[element.range])
            let name = isList ? [] : Array(text[decoded.columns(of: element)[0]])
            let digest = ElementRemoval.digest(of: text)
            removals[removals.count - 1].elements.append(CollectionElement(name, digest))
            lastPart = part
            count += 1
            bytes += name.count + digest.count
        }

        /// Completes the hit of the collection, which has matched, and returns its lines.
        package func finish(_ hit: inout HitList.Totals) -> [UInt8] {
            hit.matches = count + groups.elements.count
            // A hash's last removal is a full one, so that the hash holds many documents until then.
            // Otherwise a job that resumes after a failure would delete the rest as one document.
            var ordered: [ElementRemoval] = type == .hash ? removals.reversed() : removals
            if !groups.elements.isEmpty { ordered.append(groups) }
            let lines = (ordered.isEmpty ? [ElementRemoval(type)] : ordered).enumerated().map {
                GrepHit.Line(number: $0 + 1, offset: 0, text: $1.encoded, isMatch: true)
            }
            return HitLineCodec.encode(lines)
        }
    }
}

extension GrepHit {
    /// The number of `selectedElements` that are consumer groups, which a job reports and leaves.
    package var selectedGroups: Int {
        guard matches > 0, let last = lines.last,
            let removal = try? ElementRemoval(decoding: last.bytes[...]),
            removal.type == .stream, removal.chunk == ElementRemoval.groupMarker
        else { return 0 }
        return removal.elements.count
    }
}
