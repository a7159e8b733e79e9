//! Checks that the top-level modules of a crate have no dependency cycle, which the compiler would allow.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use super::purity::{code_of, relative, sources, without_tests};

/// The crates that consist of several separate parts.
const CRATES: [&str; 5] =
    ["node/management/src", "node/monitoring/src", "node/runtime/src", "node/control/src", "node/src"];

/// For each top-level module, the names at the root of the crate that it uses.
type ModuleDependencyGraph = BTreeMap<String, BTreeSet<String>>;

/// One finding for each crate that has a cycle.
pub(super) fn find(workspace: &Path) -> Vec<String> {
    let finding = |directory: &&str| {
        let graph = graph(&workspace.join(directory));
        if graph.is_empty() {
            return Some(format!("{directory}: no source files found"));
        }
        let cycles = cycles(graph);
        (!cycles.is_empty()).then(|| format!("{directory}: these modules use each other: {cycles:?}"))
    };
    CRATES.iter().filter_map(finding).collect()
}

fn graph(directory: &Path) -> ModuleDependencyGraph {
    let mut graph = ModuleDependencyGraph::new();
    for path in sources(directory) {
        let file = relative(directory, &path);
        let module = file.split(['/', '.']).next().unwrap_or_default();
        let mut used = used_names(&without_tests(&code_of(&path)), &file);
        used.remove(module);
        graph.entry(module.to_owned()).or_default().extend(used);
    }
    graph
}

/// Returns the cyclic part of the graph, by repeatedly removing the modules that use no other module or that
/// no other module uses.
fn cycles(mut graph: ModuleDependencyGraph) -> ModuleDependencyGraph {
    loop {
        let before = graph.clone();
        graph.retain(|module, uses| {
            uses.retain(|used| before.contains_key(used));
            !uses.is_empty() && before.values().any(|uses| uses.contains(module))
        });
        if graph == before {
            return graph;
        }
    }
}

/// The names that the code of a file reaches through `crate::`, or through enough `super::` to get to the root.
fn used_names(code: &str, file: &str) -> BTreeSet<String> {
    let depth = file.matches('/').count() + 1;
    let roots = ["crate::".to_owned(), "super::".repeat(depth)];
    let paths = roots.iter().flat_map(|root| code.split(root.as_str()).skip(1));
    paths.flat_map(first_names).map(str::to_owned).collect()
}

/// The first name of a path, or of each path in a group such as `{a, b::{c, d}}`.
fn first_names(path: &str) -> Vec<&str> {
    let name_at = |at: usize| {
        let mut words = path[at..].trim_start().split(|c: char| !c.is_alphanumeric() && c != '_');
        words.next().filter(|name| !name.is_empty())
    };
    let (mut names, mut depth) = (Vec::from_iter(name_at(0)), 0);
    for (at, character) in path.char_indices() {
        depth += i32::from(character == '{') - i32::from(character == '}');
        match (depth, character) {
            (..=0, _) => break,
            (1, '{' | ',') => names.extend(name_at(at + 1)),
            _ => {}
        }
    }
    names
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn module_dependencies_are_found_in_crate_and_super_paths() {
        let code = "use crate::a::A;\nuse crate::{\n  b::{x, y},\n  c,\n};\nsuper::super::d::f(z, w);\nuse super::e;";
        assert_eq!(Vec::from_iter(used_names(code, "io/tun.rs")), ["a", "b", "c", "d"]);
        assert!(used_names(code, "io.rs").contains("e"));
    }

    #[test]
    fn only_the_modules_of_a_cycle_are_reported() {
        let reported = |edges: &[(&str, &str)]| {
            let edges = edges.iter().map(|&(from, to)| (from.to_owned(), [to.to_owned()].into()));
            Vec::from_iter(cycles(edges.collect()).into_keys())
        };
        assert!(reported(&[("a", "b"), ("b", "c"), ("c", "another_crate")]).is_empty());
        assert_eq!(reported(&[("a", "b"), ("b", "c"), ("c", "d"), ("d", "b")]), ["b", "c", "d"]);
    }
}
