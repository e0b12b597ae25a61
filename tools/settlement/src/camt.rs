//! Bank statements (ISO 20022 camt.053, versions 02 and later), and their matching against signed payment files.
//!
//! [`read`] returns a file's [`Page`]s, and [`Statement::assemble`] joins the pages of one statement. A statement has
//! *entries*, which change the balance. An entry has one [`Booking`] for each transfer or batch that it names.
//!
//! A signed file has [`Order`]s: its transfers, and its payment blocks, which a bank may book as one sum. Bookings and
//! orders are filed under a [`Key`]. [`match_bookings`] needs only those of one key, so that its cost does not grow
//! with the history. [`progress`] then gives the state of a file, and [`continuity`] finds missing statements.
//!
//! Every result depends on the set of statements and files only, and not on their order.

mod account;
mod charges;
mod continuity;
mod entry;
mod error;
mod matching;
mod order;
mod page;
mod progress;
mod statement;
mod value;
mod xml;

pub use continuity::{Continuity, continuity};
pub use entry::{Booking, Direction};
pub use error::BadStatement;
pub use matching::{Matched, Tally, match_bookings};
pub use order::{Key, Order, orders};
pub use page::{Page, read};
pub use progress::{Debited, FileState, Progress, progress};
pub use statement::{Entry, Span, Statement};
pub use value::{Day, Money};
pub use xml::{DEPTH_MAX, ELEMENTS_MAX, FILE_MAX_BYTES};
