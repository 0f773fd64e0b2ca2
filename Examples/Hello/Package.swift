// swift-tools-version: 6.2
import PackageDescription

let package = Package(
    name: "hello",
    platforms: [.macOS(.v15)],
    dependencies: [.package(name: "grepvine", path: "../..")],
    targets: [
        .executableTarget(
            name: "Hello", dependencies: [.product(name: "Grepvine", package: "grepvine")])
    ]
)
