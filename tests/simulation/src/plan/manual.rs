//! Compares the written plans with the manual's errors.

use super::{Action, Condition, folder, read_all};

/// The first cell of each row of the table under this header, in a page of the manual.
fn first_cells(page: &str, header: &str) -> Vec<String> {
    let text = std::fs::read_to_string(folder().join("../../../docs").join(page)).unwrap();
    let rows = text
        .lines()
        .skip_while(|it| !it.starts_with(header))
        .skip(2);
    let cells = Vec::from_iter(rows.map_while(|it| Some(it.split('|').nth(1)?.to_owned())));
    assert!(!cells.is_empty(), "{page} has no table {header}");
    cells
}

/// The text without which a step fails.
fn demanded_by(action: &Action) -> Option<&str> {
    match action {
        Action::Expect(_, text)
        | Action::Ask(.., text)
        | Action::Await(Condition::Reply(.., text))
        | Action::Check(Condition::Reply(.., text)) => Some(text),
        _ => None,
    }
}

#[test]
fn a_plan_demands_each_error_of_the_manual() {
    let plans = read_all(&folder()).unwrap();
    let steps = plans.iter().flat_map(|it| &it.1.steps);
    let texts = steps.filter_map(|it| demanded_by(&it.action));
    let demanded = Vec::from_iter(texts.filter_map(|it| it.split(' ').next()));
    let cells = [("clients.md", "| Error |"), ("guarantees.md", "| Reply |")];
    let cells = cells
        .map(|(page, header)| first_cells(page, header))
        .concat();
    let codes = cells.iter().flat_map(|it| it.split('`').skip(1).step_by(2));
    let codes = Vec::from_iter(codes.map(|it| it.trim_start_matches('-')));
    assert!(
        codes.contains(&"UNKNOWN") && codes.contains(&"MISCONF"),
        "{codes:?}"
    );
    let missing = Vec::from_iter(codes.into_iter().filter(|it| !demanded.contains(it)));
    assert_eq!(missing, [""; 0], "no plan demands these errors");
}
