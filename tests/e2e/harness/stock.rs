//! Programs in other languages. Their dependencies are installed once into the build cache, as pinned by their lock
//! files.

use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use tally_domain::Digest;
use tempfile::TempDir;

fn root() -> PathBuf {
    tally_checkout::root()
}

fn example(name: &str) -> PathBuf {
    root().join("clients/examples").join(name)
}

/// The gate runs this before all other tests, so that none of them waits for a download.
#[test]
fn packages_of_other_languages_install() {
    let environments: [fn() -> PathBuf; _] = [
        python,
        web3py,
        wallets,
        tronpy,
        tronweb,
        events,
        for_packages,
        kubernetes,
        moto,
        processors,
        sign_js,
        ethers,
        console,
        go_tools,
        go_sdk,
        typescript_sdk,
    ];
    std::thread::scope(|scope| {
        for install in environments {
            scope.spawn(move || assert!(install().exists()));
        }
    });
}

pub fn proto() -> PathBuf {
    root().join("proto").canonicalize().unwrap()
}

/// A Python environment with the client generated from the proto files.
pub fn python() -> PathBuf {
    require_program("python3");
    let mut sources = vec![example("python/requirements.txt"), example("python/setup.sh"), example("errors.proto")];
    sources.extend(files(&proto().join("tally/v1")));
    let dir = cached_dir("python", &sources, |dir| run_ok(Command::new(example("python/setup.sh")).arg(dir)));
    dir.join("bin/python")
}

/// `clients/examples/python/sign.py`
pub fn sign_py() -> PathBuf {
    example("python/sign.py")
}

/// A Python with web3.py.
pub fn web3py() -> PathBuf {
    require_program("python3");
    let sources = [example("web3py/requirements.txt"), example("web3py/setup.sh")];
    cached_dir("web3py", &sources, |dir| run_ok(Command::new(example("web3py/setup.sh")).arg(dir))).join("bin/python")
}

/// A Python with the wallet library BDK, and with Solana's library and runtime.
pub fn wallets() -> PathBuf {
    venv("wallets", root().join("tests/e2e/wallets/requirements.txt"))
}

/// A Python with tronpy.
pub fn tronpy() -> PathBuf {
    venv("tronpy", root().join("tests/e2e/tron/requirements.txt"))
}

/// A directory with TronWeb, and with `tronweb.mjs`, which uses it.
pub fn tronweb() -> PathBuf {
    npm("tronweb", &root().join("tests/e2e/tron"), &["package.json", "package-lock.json", "tronweb.mjs"], |_| ())
}

/// A Python with the libraries of Standard Webhooks, CloudEvents and JSON Schema.
pub fn events() -> PathBuf {
    venv("events", example("events/requirements.txt"))
}

/// A Python environment with the dependencies, linter and type checker of the `tigertally` package.
pub fn for_packages() -> PathBuf {
    venv("packages", root().join("clients/test/requirements.txt"))
}

/// The program schemathesis, which tests an API against its OpenAPI file. Only a long run installs it.
pub fn schemathesis() -> PathBuf {
    venv("schemathesis", root().join("clients/test/tools-requirements.txt")).with_file_name("schemathesis")
}

/// `clients/test/batches` with viem, and the contracts of Safe and ERC-4337. Only a long run installs them.
pub fn batch_contracts() -> PathBuf {
    let sources = ["package.json", "package-lock.json", "biome.json", "vectors.mjs"];
    npm("batches", &root().join("clients/test/batches"), &sources, |_| ())
}

/// The dependencies of the TypeScript SDK and of its tests, in `node_modules`.
pub fn typescript_sdk() -> PathBuf {
    npm("typescript-sdk", &root().join("clients/typescript"), &["package.json", "package-lock.json"], |_| ())
}

/// A Python with moto, an S3 server.
pub fn moto() -> PathBuf {
    venv("moto", root().join("tests/e2e/s3/requirements.txt"))
}

/// A Python with localstripe, and with the SDKs of Stripe and Adyen.
pub fn processors() -> PathBuf {
    require_program("python3");
    let sources = ["requirements.txt", "localstripe.txt"].map(|name| root().join("tests/e2e/processors").join(name));
    let dir = cached_dir("processors", &sources, |dir| {
        run_ok(Command::new("python3").args(["-m", "venv"]).arg(dir));
        // localstripe has no wheel. Without isolation, the pinned setuptools builds it.
        for (file, option) in sources.iter().zip(["--only-binary=:all:", "--no-build-isolation"]) {
            let exactly =
                ["install", "--quiet", "--require-hashes", "--no-deps", "--use-pep517", option, "--requirement"];
            run_ok(Command::new(dir.join("bin/pip")).args(exactly).arg(file));
        }
    });
    dir.join("bin/python")
}

/// A Python with the API schemas of Kubernetes.
pub fn kubernetes() -> PathBuf {
    venv("kubernetes", root().join("tests/e2e/packages/requirements.txt"))
}

/// The directory with `litewitness`, `witnessctl`, `stripe-mock` and `tlogcheck`. Building also lints their module.
pub fn go_tools() -> PathBuf {
    let module = root().join("tests/go");
    let mut sources = files(&module.join("tlogcheck"));
    sources.extend(["go.mod", "go.sum", "build", "toolchain"].map(|name| module.join(name)));
    cached_dir("go", &sources, |dir| run_ok(Command::new(module.join("build")).arg(dir)))
}

/// Downloads and compiles the dependencies of the Go SDK, and lints it.
fn go_sdk() -> PathBuf {
    let script = root().join("clients/test/golang.py");
    let mut sources = vec![script.clone(), root().join("clients/go")];
    while let Some(index) = sources.iter().position(|source| source.is_dir()) {
        let dir = sources.remove(index);
        sources.extend(files(&dir));
    }
    require_program("python3");
    cached_dir("go-sdk", &sources, |_| run_ok(Command::new("python3").arg(&script)))
}

fn venv(name: &str, requirements: PathBuf) -> PathBuf {
    require_program("python3");
    let dir = cached_dir(name, std::slice::from_ref(&requirements), |dir| {
        run_ok(Command::new("python3").args(["-m", "venv"]).arg(dir));
        let exactly =
            ["install", "--quiet", "--require-hashes", "--no-deps", "--only-binary", ":all:", "--requirement"];
        run_ok(Command::new(dir.join("bin/pip")).args(exactly).arg(&requirements));
    });
    dir.join("bin/python")
}

/// `clients/examples/web3py/pay.py`
pub fn pay_py() -> PathBuf {
    example("web3py/pay.py")
}

/// Compiles `clients/examples/typescript` and returns the path of `sign.js`.
pub fn sign_js() -> PathBuf {
    let build = |dir: &Path| run_ok(Command::new("npm").args(["run", "--silent", "build"]).current_dir(dir));
    npm(
        "typescript",
        &example("typescript"),
        &["package.json", "package-lock.json", "tsconfig.json", "src/sign.ts"],
        build,
    )
    .join("dist/sign.js")
}

/// `clients/examples/ethers` with its packages, and anvil among them.
pub fn ethers() -> PathBuf {
    npm("ethers", &example("ethers"), &["package.json", "package-lock.json", "pay.mjs"], |_| ())
}

/// A copy of `apps/console/` with its packages, and its page compiled anew.
pub fn console() -> PathBuf {
    let from = root().join("apps/console");
    let below = ["src", "test"].into_iter().flat_map(|dir| files_below(&from.join(dir)));
    let below: Vec<_> = below.map(|file| file.strip_prefix(&from).unwrap().to_str().unwrap().to_owned()).collect();
    let top = ["package.json", "package-lock.json", "tsconfig.json", "biome.json"];
    let sources: Vec<_> = top.into_iter().chain(below.iter().map(String::as_str)).collect();
    npm("console", &from, &sources, |dir| {
        run_ok(Command::new("npm").args(["run", "--silent", "build"]).current_dir(dir))
    })
}

/// A copy of the card form's files and of its browser test, with the console's linter, type checker and Playwright.
pub fn card_form() -> TempDir {
    let (folder, tools) = (TempDir::new().unwrap(), console());
    let more = [tools.join("biome.json"), root().join("tests/e2e/cards_collect/tour.mjs")];
    copy_into(folder.path(), files(&root().join("apps/collect/web")).into_iter().chain(more));
    std::os::unix::fs::symlink(tools.join("node_modules"), folder.path().join("node_modules")).unwrap();
    folder
}

/// A directory for `PYTHONPATH` with the files that the wheel of `clients/python` has. Use it with [`for_packages`].
pub fn python_library() -> TempDir {
    let folder = TempDir::new().unwrap();
    let more = ["proto/src/generated/tally.bin", "clients/reasons.json"].map(|file| root().join(file));
    let sources = files(&root().join("clients/python/src/tigertally")).into_iter().filter(|file| file.is_file());
    copy_into(&folder.path().join("tigertally"), sources.chain(more));
    folder
}

/// `clients/examples/shop/shop.py`
pub fn shop_py() -> PathBuf {
    example("shop/shop.py")
}

fn copy_into(folder: &Path, files: impl Iterator<Item = PathBuf>) {
    std::fs::create_dir_all(folder).unwrap();
    for file in files {
        std::fs::copy(&file, folder.join(file.file_name().unwrap())).unwrap();
    }
}

/// The anvil binary: from its npm package on x86-64, otherwise from the PATH.
pub fn anvil() -> PathBuf {
    let packaged = ethers().join("node_modules/@foundry-rs/anvil-linux-amd64/bin/anvil");
    if packaged.is_file() {
        return packaged;
    }
    let found = Command::new("anvil").arg("--version").output().is_ok_and(|output| output.status.success());
    assert!(found, "anvil is missing: npm has it for x86-64 only, so put foundry's `anvil` on the PATH");
    "anvil".into()
}

fn npm(name: &str, from: &Path, sources: &[&str], build: impl Fn(&Path)) -> PathBuf {
    require_program("npm");
    let paths: Vec<_> = sources.iter().map(|source| from.join(source)).collect();
    cached_dir(name, &paths, |dir| {
        for source in sources {
            std::fs::create_dir_all(dir.join(source).parent().unwrap()).unwrap();
            std::fs::copy(from.join(source), dir.join(source)).unwrap();
        }
        run_ok(Command::new("npm").args(["ci", "--ignore-scripts", "--no-audit", "--no-fund"]).current_dir(dir));
        build(dir);
    })
}

/// Returns a cached directory that is rebuilt when these sources change. Concurrent tests wait on a lock.
fn cached_dir(name: &str, sources: &[PathBuf], make: impl Fn(&Path)) -> PathBuf {
    let content: Vec<u8> = sources.iter().flat_map(|source| std::fs::read(source).unwrap()).collect();
    let cache = std::env::var_os("TALLY_CACHE").filter(|path| !path.is_empty());
    let stock = cache.map_or_else(|| tally_checkout::scratch().join("../cache"), PathBuf::from).join("stock");
    std::fs::create_dir_all(&stock).unwrap();
    let dir = stock.join(format!("{name}-{}", Digest::of(&content).to_string().split_at(16).0));
    let lock = std::fs::File::create(stock.join(format!("{name}.lock"))).unwrap();
    lock.lock().unwrap();
    if !dir.join("ready").exists() {
        let _ = std::fs::remove_dir_all(&dir);
        std::fs::create_dir(&dir).unwrap();
        make(&dir);
        std::fs::write(dir.join("ready"), "").unwrap();
    }
    dir
}

fn files(dir: &Path) -> Vec<PathBuf> {
    let mut files: Vec<_> = std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path()).collect();
    files.sort();
    files
}

fn files_below(path: &Path) -> Vec<PathBuf> {
    if path.is_dir() { files(path).iter().flat_map(|entry| files_below(entry)).collect() } else { vec![path.into()] }
}

fn require_program(program: &str) {
    let found = Command::new(program).arg("--version").output().is_ok_and(|output| output.status.success());
    assert!(
        found,
        "{program} is missing; install it with `xtask/scripts/setup` (apt-get install nodejs npm python3-venv)"
    );
}

fn run_ok(command: &mut Command) {
    let output = command.output().unwrap();
    assert!(
        output.status.success(),
        "{command:?}: {}; `xtask/scripts/setup` installs what is missing",
        output_text(&output)
    );
}

/// Everything that a program has printed.
pub fn output_text(output: &Output) -> String {
    format!("{}{}", String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr))
}
