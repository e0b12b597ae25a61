//! One test for each environment. A tier runs those in its `packages` first, so that no test waits for a download.

macro_rules! installs {
    ($($name:ident)*) => {$(
        #[test]
        fn $name() {
            assert!(super::$name().exists());
        }
    )*};
}

installs! {
    python web3py wallets tronpy events for_packages kubernetes moto processors schemathesis
    tronweb sign_js ethers console typescript_sdk batch_contracts
    go_tools go_sdk staticcheck vault vault_clients
    grpc_tools grpc_go grpc_java
    sdk_packages
}
