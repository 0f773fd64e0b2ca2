// swift-tools-version: 6.2
import PackageDescription

let package = Package(
    name: "catalog",
    dependencies: [.package(name: "grepvine", path: "../..")],
    targets: [
        .executableTarget(
            name: "Catalog",
            dependencies: [
                .product(name: "Grepvine", package: "grepvine"),
                .product(name: "GrepvineNode", package: "grepvine"),
            ])
    ]
)
