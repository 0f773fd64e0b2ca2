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
struct GeoPoint: Equatable {
    /// The longitude in degrees. The latitude is also in degrees.
    let longitude: Double
    let latitude: Double

    private static let bitsPerAxis = 26
    /// The latitude limit of the Web Mercator projection, in degrees.
    private static let maxLatitude = 85.05112878

    /// Returns nil if the coordinates are out of range or too close to a pole.
    init?(longitude: Double, latitude: Double) {
        guard abs(longitude) <= 180, abs(latitude) <= Self.maxLatitude else { return nil }
        self.longitude = longitude
        self.latitude = latitude
    }

    /// Creates the point at the centre of the cell that a score encodes.
    init(score: Double) {
        // Valkey 9.1 gives an axis one more bit for a point on the eastern or northern limit.
        let bits = score >= 0 && score < 0x1p54 ? UInt64(score) : 0
        latitude = Self.cellCentre(Self.evenBits(bits), within: Self.maxLatitude)
        longitude = Self.cellCentre(Self.evenBits(bits >> 1), within: 180)
    }

    var score: UInt64 { cell(latitudes: Self.maxLatitude) }

    /// The standard 11-character geohash string, as returned by GEOHASH.
    var geohash: [UInt8] {
        let letters = Array("0123456789bcdefghjkmnpqrstuvwxyz".utf8)
        // Standard geohashes cover latitudes up to ±90°. The last character would need three more
        // bits, so it is always "0".
        let bits = cell(latitudes: 90)
        return (1...10).map { (position: Int) -> UInt8 in
            let letter: UInt64 = bits >> UInt64(52 - position * 5) & 31
            return letters[Int(letter)]
        } + [letters[0]]
    }

    private func cell(latitudes: Double) -> UInt64 {
        Self.spread(Self.cellIndex(latitude, within: latitudes))
            | Self.spread(Self.cellIndex(longitude, within: 180)) << 1
    }

    private static func cellIndex(_ degrees: Double, within limit: Double) -> UInt64 {
        let cells = Double(1 << bitsPerAxis)
        return UInt64(min(cells - 1, (degrees + limit) / (2 * limit) * cells))
    }

    private static func cellCentre(_ number: UInt64, within limit: Double) -> Double {
        let width = 2 * limit / Double(1 << bitsPerAxis)
        let first = -limit + Double(number) * width
        let last = -limit + Double(number + 1) * width
        return max(-limit, min(limit, (first + last) / 2))
    }

    /// Moves bit i to bit 2i, for interleaving.
    private static func spread(_ number: UInt64) -> UInt64 {
        (0..<bitsPerAxis).reduce(0) { $0 | (number >> $1 & 1) << (2 * $1) }
    }

    /// Extracts the even bits, which reverses `spread`.
    private static func evenBits(_ bits: UInt64) -> UInt64 {
        (0...bitsPerAxis).reduce(0) { $0 | (bits >> (2 * $1) & 1) << $1 }
    }

    /// Returns the great-circle distance in metres, by the haversine formula.
    func distance(to other: GeoPoint) -> Double {
        let first = Self.radians(latitude)
        let second = Self.radians(other.latitude)
        let across = sin((second - first) / 2)
        let along = sin((Self.radians(other.longitude) - Self.radians(longitude)) / 2)
        let half = across * across + cos(first) * cos(second) * along * along
        // Rounding can exceed 1 for antipodes, where the arcsine would be NaN.
        return 2 * Self.earthRadius * asin(min(1, half.squareRoot()))
    }

    /// Returns ascending ranges of scores that cover a box around the point. They are those of at
    /// most three by three geohash cells.
    ///
    /// - Parameters:
    ///   - east: The distance to the box's side in metres, at any latitude within it.
    ///   - north: The distance to its top.
    func cells(east: Double, north: Double) -> [Range<Double>] {
        // The margin covers rounding, and the distance of a point from the centre of its cell.
        let degrees = 180 / Double.pi
        let margin = 1e-4
        let height = north / Self.earthRadius * degrees + margin
        let bottom = max(-Self.maxLatitude, latitude - height)
        let top = min(Self.maxLatitude, latitude + height)
        let angle = min(east / Self.earthRadius, .pi)
        let ratio = sin(angle / 2) / cos(Self.radians(max(abs(bottom), abs(top))))
        let width = ratio < 1 ? 2 * asin(ratio) * degrees + margin : 180
        // Columns beyond the antimeridian wrap around.
        let columns = [longitude - width, longitude + width].map {
            Int((($0 + 180) / 360 * Double(1 << Self.bitsPerAxis)).rounded(.down))
        }
        let rows = [bottom, top].map { Int(Self.cellIndex($0, within: Self.maxLatitude)) }
        var shift = 0
        while [columns, rows].contains(where: { $0[1] >> shift - $0[0] >> shift > 2 }) {
            shift += 1
        }
        var starts: Set<UInt64> = []
        for row in rows[0] >> shift...rows[1] >> shift {
            for column in columns[0] >> shift...columns[1] >> shift {
                let wrapped = UInt64(column << shift & (1 << Self.bitsPerAxis - 1))
                starts.insert(Self.spread(UInt64(row << shift)) | Self.spread(wrapped) << 1)
            }
        }
        return starts.sorted().map { Double($0)..<Double($0 + 1 << (2 * shift)) }
    }

    private static let earthRadius = 6_372_797.560856

    private static func radians(_ degrees: Double) -> Double { degrees * .pi / 180 }
}

/// The parsed options of a GEOSEARCH or GEORADIUS query.
struct GeoSearch {
    enum Shape {
        /// All dimensions of a shape are in metres.
        case circle(radius: Double)
        case box(width: Double, height: Double)
    }

    struct Match {
        let member: [UInt8]
        let score: Double
        let point: GeoPoint
        /// The distance from the centre of the search, in metres.
        let distance: Double
    }

    var member: [UInt8]?
    var centre: GeoPoint?
    var shape: Shape?
    /// The length in metres of the unit in which the reply gives distances, such as 1,000 for `km`.
    var unit = 1.0
    /// True for nearest first, false for farthest first, nil if no order was requested.
    var isAscending: Bool?
    var count: Int?
    var isAny = false
    /// The extra data to return for each member: COORD, DIST or HASH.
    var replyOptions: Set<String> = []
    /// The destination key, if the result is stored.
    var target: [UInt8]?
    var storesDistances = false

    /// - Parameter willRead: Gets the number of members in each cell before they are read.
    func results(
        in set: TableValue, willRead: (Int) throws(CommandFailure) -> Void
    ) throws(CommandFailure) -> [Match] {
        var centre = centre
        if let member {
            guard let score = try set.score(of: member) else {
                let name = String(decoding: member.prefix(64), as: UTF8.self)
                throw .error("ERR member \(name) does not exist")
            }
            centre = GeoPoint(score: score)
        }
        guard let centre, let shape else { throw .syntax }
        let cells =
            switch shape {
            case .circle(let radius): centre.cells(east: radius, north: radius)
            case .box(let width, let height): centre.cells(east: width / 2, north: height / 2)
            }
        var found: [Match] = []
        for cell in cells where !isAny || found.count != count {
            let ranks = try MemberRange.between(
                { ScoredMember.score(ofLine: $0) < cell.lowerBound },
                { ScoredMember.score(ofLine: $0) < cell.upperBound }
            ).ranks(in: set)
            try willRead(ranks.count)
            for scored in try set.members(ranks) where !isAny || found.count != count {
                let point = GeoPoint(score: scored.score)
                guard Self.contains(shape, point, around: centre) else { continue }
                found.append(
                    Match(
                        member: scored.member, score: scored.score, point: point,
                        distance: centre.distance(to: point)))
            }
        }
        if let isAscending = isAscending ?? (count != nil && !isAny ? true : nil) {
            found.sort { isAscending ? $0.distance < $1.distance : $0.distance > $1.distance }
        }
        return count.map { Array(found.prefix($0)) } ?? found
    }

    private static func contains(_ shape: Shape, _ point: GeoPoint, around centre: GeoPoint) -> Bool
    {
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

    func reply(_ found: [Match]) -> CommandReply {
        .array(
            found.map { result in
                guard !replyOptions.isEmpty else { return .bytes(result.member) }
                var reply = [CommandReply.bytes(result.member)]
                if replyOptions.contains("DIST") { reply.append(.distance(result.distance / unit)) }
                if replyOptions.contains("HASH") {
                    // ZADD can store a score that no 64-bit integer represents.
                    reply.append(
                        .integer(Int64(exactly: result.score.rounded(.towardZero)) ?? .min))
                }
                if replyOptions.contains("COORD") { reply.append(.point(result.point)) }
                return .array(reply)
            })
    }
}

extension CommandReply {
    static func point(_ point: GeoPoint) -> CommandReply {
        .array([.double(point.longitude), .double(point.latitude)])
    }

    /// Returns a distance formatted with four decimal places.
    static func distance(_ distance: Double) -> CommandReply {
        .text(Int64((distance * 10_000).rounded()).fixedPoint(decimals: 4))
    }
}
