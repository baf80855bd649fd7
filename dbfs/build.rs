//! Adjusts an unoptimized build: `dbfs demo` says that it is one, and it is linked at a fixed address.

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    println!("cargo::rustc-check-cfg=cfg(unoptimized)");
    if std::env::var_os("OPT_LEVEL").is_some_and(|level| level == "0") {
        println!("cargo::rustc-cfg=unoptimized");
        // Relocating this large program takes a third of the time of a short command, and tests run thousands of them.
        if std::env::var_os("CARGO_CFG_TARGET_ENV").is_some_and(|library| library == "gnu") && !is_static() {
            println!("cargo::rustc-link-arg-bins=-no-pie");
        }
    }
}

fn is_static() -> bool {
    std::env::var("CARGO_CFG_TARGET_FEATURE").is_ok_and(|features| features.contains("crt-static"))
}
