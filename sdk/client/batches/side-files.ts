/** The files that lie among documents without being any. */

/** Beside a table, with its name before this. */
export const ANSWERS_SUFFIX = '.answers';

/** What file managers, archivers and editors leave in a folder, and the folders to which `--table` moves edited tables. */
export const SIDE_FILE =
  /(^|\/)((desktop\.ini|(eh)?thumbs\.db|icon\r|(\._|~\$|\.~lock\.|\.#)[^/]*|[^/]*~)$|(__MACOSX|replaced-table(-\d+)?)\/)/i;
