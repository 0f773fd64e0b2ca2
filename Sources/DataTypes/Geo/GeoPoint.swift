import GrepvineDistCore

#if canImport(Darwin)
    import func Darwin.asin
    import func Darwin.cos
    import func Darwin.sin
#else
    import func Glibc.asin
    import func Glibc.cos
    import func Glibc.sin
#endif

/// A geospatial position as Redis stores it: a 52-bit geohash used as a sorted set score, with the
/// latitude in the even bits and the longitude in the odd bits. It is accurate to 0.6 m.
struct GeoPoint: Hashable {
    /// The longitude in degrees. The latitude is also in degrees.
    let longitude: Double
    let latitude: Double

    private static let steps = 26
    /// The latitude limit of the Web Mercator projection, in degrees.
    private static let highest = 85.05112878

    /// Returns nil if the coordinates are out of range or too close to a pole.
    init?(longitude: Double, latitude: Double) {
        guard abs(longitude) <= 180, abs(latitude) <= Self.highest else { return nil }
        self.longitude = longitude
        self.latitude = latitude
    }

    /// Creates the point at the centre of the cell that a score encodes.
    init(score: Double) {
        let bits = score >= 0 && score < 0x1p52 ? UInt64(score) : 0
        latitude = Self.middle(Self.even(bits), within: Self.highest)
        longitude = Self.middle(Self.even(bits >> 1), within: 180)
    }

    var score: UInt64 { cell(latitudes: Self.highest) }

    /// The standard 11-character geohash string, as returned by GEOHASH.
    var name: [UInt8] {
        let letters = Array("0123456789bcdefghjkmnpqrstuvwxyz".utf8)
        // Standard geohashes cover latitudes up to ±90°. The last character would need three more
        // bits, so it is always "0".
        let bits = cell(latitudes: 90)
        return (1...10).map { (place: Int) -> UInt8 in
            let letter: UInt64 = bits >> UInt64(52 - place * 5) & 31
            return letters[Int(letter)]
        } + [letters[0]]
    }

    private func cell(latitudes: Double) -> UInt64 {
        Self.spread(Self.number(latitude, within: latitudes))
            | Self.spread(Self.number(longitude, within: 180)) << 1
    }

    private static func number(_ degrees: Double, within limit: Double) -> UInt64 {
        let cells = Double(1 << steps)
        return UInt64(min(cells - 1, (degrees + limit) / (2 * limit) * cells))
    }

    private static func middle(_ number: UInt64, within limit: Double) -> Double {
        let width = 2 * limit / Double(1 << steps)
        let first = -limit + Double(number) * width
        let last = -limit + Double(number + 1) * width
        return max(-limit, min(limit, (first + last) / 2))
    }

    /// Moves bit i to bit 2i, for interleaving.
    private static func spread(_ number: UInt64) -> UInt64 {
        (0..<steps).reduce(0) { $0 | (number >> $1 & 1) << (2 * $1) }
    }

    /// Extracts the even bits, which reverses `spread`.
    private static func even(_ bits: UInt64) -> UInt64 {
        (0..<steps).reduce(0) { $0 | (bits >> (2 * $1) & 1) << $1 }
    }

    /// Returns the great-circle distance in metres, by the haversine formula.
    func distance(to other: GeoPoint) -> Double {
        let (first, second) = (Self.radians(latitude), Self.radians(other.latitude))
        let across = sin((second - first) / 2)
        let along = sin((Self.radians(other.longitude) - Self.radians(longitude)) / 2)
        let half = across * across + cos(first) * cos(second) * along * along
        return 2 * Self.radius * asin(half.squareRoot())
    }

    private static let radius = 6_372_797.560856

    private static func radians(_ degrees: Double) -> Double { degrees * .pi / 180 }
}

/// The parsed options of a GEOSEARCH or GEORADIUS query.
struct GeoSearch {
    enum Shape {
        /// All dimensions of a shape are in metres.
        case circle(radius: Double)
        case box(width: Double, height: Double)
    }

    struct Found {
        let member: [UInt8]
        let score: Double
        let point: GeoPoint
        /// The distance from the centre of the search, in metres.
        let distance: Double
    }

    var member: [UInt8]?
    var centre: GeoPoint?
    var shape: Shape?
    /// The unit of distances in the reply, in metres.
    var unit = 1.0
    /// True for nearest first, false for farthest first, nil if no order was requested.
    var isAscending: Bool?
    var count: Int?
    var isAny = false
    /// The extra data to return for each member: COORD, DIST or HASH.
    var parts: Set<String> = []
    /// The destination key, if the result is stored.
    var target: [UInt8]?
    var keepsDistances = false

    func results(in members: [Scored]) throws(OperationError) -> [Found] {
        var centre = centre
        if let member {
            guard let scored = members.first(where: { $0.member == member }) else {
                let name = String(decoding: member.prefix(64), as: UTF8.self)
                throw OperationError(text: "ERR member \(name) does not exist")
            }
            centre = GeoPoint(score: scored.score)
        }
        guard let centre, let shape else { throw .syntax }
        var found: [Found] = []
        for scored in members {
            let point = GeoPoint(score: scored.score)
            guard Self.holds(shape, point, around: centre) else { continue }
            found.append(
                Found(
                    member: scored.member, score: scored.score, point: point,
                    distance: centre.distance(to: point)))
            if isAny, found.count == count { break }
        }
        if let isAscending = isAscending ?? (count != nil && !isAny ? true : nil) {
            found.sort { isAscending ? $0.distance < $1.distance : $0.distance > $1.distance }
        }
        return count.map { Array(found.prefix($0)) } ?? found
    }

    private static func holds(_ shape: Shape, _ point: GeoPoint, around centre: GeoPoint) -> Bool {
        switch shape {
        case .circle(let radius): return centre.distance(to: point) <= radius
        case .box(let width, let height):
            guard
                let above = GeoPoint(longitude: centre.longitude, latitude: point.latitude)
            else { return false }
            return centre.distance(to: above) <= height / 2
                && above.distance(to: point) <= width / 2
        }
    }

    func reply(_ found: [Found]) -> OperationReply {
        .array(
            found.map { result in
                guard !parts.isEmpty else { return .bytes(result.member) }
                var reply = [OperationReply.bytes(result.member)]
                if parts.contains("DIST") { reply.append(.distance(result.distance / unit)) }
                if parts.contains("HASH") { reply.append(.integer(Int64(result.score))) }
                if parts.contains("COORD") { reply.append(.point(result.point)) }
                return .array(reply)
            })
    }
}

extension OperationReply {
    static func point(_ point: GeoPoint) -> OperationReply {
        .array([.double(point.longitude), .double(point.latitude)])
    }

    /// Returns a distance formatted with four decimal places.
    static func distance(_ distance: Double) -> OperationReply {
        let parts = Int64((distance * 10_000).rounded())
        let rest = String(parts % 10_000)
        return .text("\(parts / 10_000)." + String(repeating: "0", count: 4 - rest.count) + rest)
    }
}
