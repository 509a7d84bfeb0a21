/** The files that lie among documents without being any. */

/** Beside a table, with its name before this. */
export const ANSWERS_SUFFIX = '.answers';

/** A hidden name with an extension, unless that is one of settings. Hidden folders are caches. */
export const HIDDEN_DOCUMENT = /(^|\/)\.(?!env\.)[^/]+\.(?!(json[c5]?|ya?ml|toml|ini|cfg|conf|xml|[cm]?[jt]s|lock|local|sw.)$)[^/.]+$/i;

/** What file managers, archivers and editors leave in a folder, and the folders to which `--table` moves edited tables. */
export const SIDE_FILE =
  /(^|\/)((desktop\.ini|(eh)?thumbs\.db|icon\r|(\._|~\$|\.~lock\.|\.#)[^/]*|[^/]*~|#[^/]*#)$|(__MACOSX|replaced-table(-\d+)?)\/)/i;
