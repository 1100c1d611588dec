//! The transactions that change the tables. Each begins with the fence, and changes nothing if that matches no row.

use std::fmt::Write as _;

use bytes::Bytes;
use replicamq_config::Dialect;
use replicamq_transport::clock;

use super::connection::{Connection, Param};
use super::error::SqlError;
use super::lock::Tenure;
use super::primary;
use super::ranges::Ranges;
use super::rows::Rows;
use super::schema::Table;

/// The values of one MySQL statement, unless a single row is larger.
const STATEMENT_BYTES_MAX: usize = 1 << 20;
const STATEMENT_ROWS_MAX: usize = 512;

/// Larger numbers of rows are rounded down to a power of two, so that few statements need preparing.
const EXACT_ROWS_MAX: usize = 16;

/// The rows that one statement deletes from a range. Most rows are small, but a chunk has 512 KiB.
const SWEEP_ROWS_MAX: u64 = 256;

/// A sweep starts no further statement after this time, because sends wait for it.
const SWEEP_MS: u64 = 20;

/// Rows to write, up to and including a log entry.
#[derive(Debug)]
pub(super) struct Transaction {
    pub(super) last_entry: u64,
    pub(super) rows: Rows,
    /// The new value of `PENDING_DELETES`, if it changes.
    pub(super) pending_deletes: Option<Bytes>,
}

impl Transaction {
    /// Changes nothing but the lease.
    pub(super) fn renewal(tenure: &Tenure) -> Self {
        Self {
            last_entry: tenure.last_entry,
            rows: Rows::new(),
            pending_deletes: None,
        }
    }
}

/// Commits the transaction. Returns false if the fence stopped it.
pub(super) async fn commit(
    to: &mut Connection,
    tenure: &Tenure,
    transaction: &Transaction,
) -> Result<bool, SqlError> {
    let pending_deletes = transaction.pending_deletes.clone();
    let (fence, params) = tenure.fence(to, transaction.last_entry, pending_deletes);
    if to.dialect() == Dialect::Postgres {
        if transaction.rows.is_empty() {
            return Ok(to.execute(&fence, &params).await? == 1);
        }
        let (sql, params) = one_statement(tenure, &transaction.rows, &fence, params);
        return Ok(to.query_one(&sql, &params).await?.number(0)? == 1);
    }
    if !begin(to, &fence, &params).await? {
        return Ok(false);
    }
    for (table, changes) in &transaction.rows {
        let name = tenure.tables.name(*table);
        for keys in statements(&changes.deletes, Param::bytes) {
            let marks = vec!["?"; keys.len()].join(", ");
            let sql = format!("DELETE FROM {name} WHERE STORE_KEY IN ({marks})");
            to.execute(&sql, keys).await?;
        }
        let columns = table.columns();
        let row = format!("({})", vec!["?"; columns.len()].join(", "));
        for rows in statements(&changes.puts, |row| row.iter().map(Param::bytes).sum()) {
            let sql = format!(
                "INSERT INTO {name} ({}) VALUES {} {}",
                columns.join(", "),
                vec![row.as_str(); rows.len()].join(", "),
                table.on_conflict(Dialect::MySql)
            );
            to.execute(&sql, &rows.concat()).await?;
        }
    }
    primary::commit(to).await?;
    Ok(true)
}

/// Opens a transaction that has passed the fence, or returns false.
async fn begin(to: &mut Connection, fence: &str, params: &[Param]) -> Result<bool, SqlError> {
    to.run("BEGIN").await?;
    pass_fence(to, fence, params).await
}

/// Rolls the open transaction back if the fence matches no row.
async fn pass_fence(to: &mut Connection, fence: &str, params: &[Param]) -> Result<bool, SqlError> {
    let has_passed = to.execute(fence, params).await? == 1;
    if !has_passed {
        to.run("ROLLBACK").await?;
    }
    Ok(has_passed)
}

/// PostgreSQL takes the whole transaction as one statement, and so in one round trip.
fn one_statement(
    tenure: &Tenure,
    rows: &Rows,
    fence: &str,
    mut params: Vec<Param>,
) -> (String, Vec<Param>) {
    const PASSED: &str = "EXISTS (SELECT FROM fence)";
    let mut sql = format!("WITH fence AS ({fence} RETURNING 1)");
    for (table, changes) in rows {
        let name = tenure.tables.name(*table);
        if !changes.deletes.is_empty() {
            let delete = format!("DELETE FROM {name} WHERE STORE_KEY = ANY(?) AND {PASSED}");
            write!(sql, ", delete_{table:?} AS ({delete})").expect("a string grows");
            params.push(Param::Array(changes.deletes.clone()));
        }
        if !changes.puts.is_empty() {
            let columns = table.columns();
            let insert = format!(
                "INSERT INTO {name} ({}) SELECT * FROM UNNEST({}) WHERE {PASSED} {}",
                columns.join(", "),
                vec!["?"; columns.len()].join(", "),
                table.on_conflict(Dialect::Postgres)
            );
            write!(sql, ", put_{table:?} AS ({insert})").expect("a string grows");
            let values = |column: usize| changes.puts.iter().map(move |row| row[column].clone());
            params.extend((0..columns.len()).map(|column| Param::Array(values(column).collect())));
        }
    }
    (sql + " SELECT COUNT(*) FROM fence", params)
}

/// Divides rows among MySQL statements.
fn statements<T>(mut rows: &[T], bytes_of: impl Fn(&T) -> usize) -> Vec<&[T]> {
    let mut parts = Vec::new();
    while !rows.is_empty() {
        let mut bytes = 0;
        let fits = |row: &&T| {
            bytes += bytes_of(row);
            bytes <= STATEMENT_BYTES_MAX
        };
        let fitting = rows.iter().take(STATEMENT_ROWS_MAX).take_while(fits);
        let count = match fitting.count().max(1) {
            count @ ..=EXACT_ROWS_MAX => count,
            count => 1 << count.ilog2(),
        };
        parts.extend(rows.split_off(..count));
    }
    parts
}

/// Deletes some of the rows in `pending`, and returns the ranges that may still have rows. `None` if the fence
/// stopped it.
pub(super) async fn sweep(
    to: &mut Connection,
    tenure: &Tenure,
    pending: &Ranges,
) -> Result<Option<Ranges>, SqlError> {
    let ends_ms = clock::monotonic_ms() + SWEEP_MS;
    let (fence, params) = tenure.fence(to, tenure.last_entry, None);
    if !begin(to, &fence, &params).await? {
        return Ok(None);
    }
    let mut left = pending.clone();
    loop {
        let Some((table, range)) = left.iter().flat_map(Table::split).next() else {
            break;
        };
        let name = tenure.tables.name(table);
        let within = "STORE_KEY >= ? AND STORE_KEY <";
        // The bound moves the range on, so that the next statement does not step over the dead rows again.
        let sql = format!(
            "SELECT STORE_KEY FROM {name} WHERE {within} ? ORDER BY STORE_KEY LIMIT 1 OFFSET {SWEEP_ROWS_MAX}"
        );
        let bounds = [(&range.start).into(), (&range.end).into()];
        let bound = to.query(&sql, &bounds).await?.pop();
        let end = bound.map_or(Ok(range.end), |row| row.bytes(0))?;
        let sql = format!("DELETE FROM {name} WHERE {within} ?");
        let bounds = [(&range.start).into(), (&end).into()];
        to.execute(&sql, &bounds).await?;
        left.remove(&(range.start..end));
        if clock::monotonic_ms() >= ends_ms {
            break;
        }
    }
    let (fence, params) = tenure.fence(to, tenure.last_entry, Some(left.encode()));
    if !pass_fence(to, &fence, &params).await? {
        return Ok(None);
    }
    primary::commit(to).await?;
    Ok(Some(left))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn statements_are_bounded_by_rows_and_bytes() {
        let lengths = |sizes: &[usize]| -> Vec<usize> {
            let parts = statements(sizes, |size| *size);
            parts.iter().map(|part| part.len()).collect()
        };
        assert_eq!(lengths(&[1; 13]), [13]);
        assert_eq!(lengths(&[1; 557]), [512, 32, 13]);
        assert_eq!(
            lengths(&[1, 3 << 20, 600 << 10, 600 << 10, 1]),
            [1, 1, 1, 2]
        );
    }
}
