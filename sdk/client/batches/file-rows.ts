import { MAX_BATCH_LINE_BYTES } from '#contract/inference/batch-limits.ts';
import { joinChunks } from '#runtime/chunks/fixed-parts.ts';
import { GridError, ifPossible } from '#runtime/errors.ts';
import { isUtf8, path, readChunks, realpathSync, system } from '#runtime/files/file-platform.ts';
import { isSecretFile } from '#runtime/secrets/looks-secret.ts';

import { sizeText } from '../pack/amounts.ts';
import { placeOf } from '../pack/find-inputs.ts';
import { type LeftOut, REASONS, TOOL_FILE, unreadableReason } from '../pack/left-out.ts';
import { type Packing, withPath } from '../pack/packing.ts';
import { readWhole } from '../pack/read-lines.ts';
import { findEach } from '../pack/sources/find-matches.ts';
import { type FoundFile, isFolder } from '../pack/walk-files.ts';
import { withholdSecrets } from '../pack/workdir/withhold.ts';
import type { InputRow } from './input-row.ts';
import { ANSWERS_SUFFIX, HIDDEN_DOCUMENT, SIDE_FILE } from './side-files.ts';

/** The rows of `--each`. A file that may or may not be meant is not sent, and its row gets an error. */

/** The first line of a table about files, as CSV or JSONL, or of a job's table. */
const RESULT_HEADER = /^("?file"?[,;\t].*[,;\t]"?error"?|\{"file":".*,"error":(null|".*")\}|.*exit_code.(run\.)*seconds\W.*error)\r?\n/;
const SEND = system === 'browser' ? 'add it as a text file outside a folder' : 'give it by its name';
const OMIT = `to omit it, remove it${system === 'browser' ? '' : ' or add --exclude'}`;
const DECIDE = `to send it, ${SEND}; ${OMIT}`;
const SENT_IF_NAMED: ReadonlySet<string> = new Set([REASONS.hidden, REASONS.letterCase, REASONS.link]);
const DOCUMENT = /\.(txt|md|markdown|rst)$/i;
const SENTENCE_END = /\p{L} \p{L}+[.!?](\s|$)|[。！？]/u;
/** In a path, these name what a document is about. Any other use of such a word may say what a file holds. */
const TOPIC =
  /(?<![a-z])((reset(ting)?|forgot(ten)?|chang(e|ing)|lost|expired?)-((your|my|an?|the)-)?password(?!s)|password-(reset|polic|change|expir|rules|requirement|help)|secret-(santa|garden|sauce)|token(?=.*\.md$)|passwords(?=\/.*\.md$))/gi;
/** What may be a credential: a digit or symbol inside a word, or a word with digits that stands alone or follows one such as “password”. */
const CODE_WORD =
  /[a-z][\d!@#$%^&+=]{1,9}[a-z]{2}|[a-z]{3}\d{4}|^\W{0,9}[a-z]{2,40}!?\d\S{0,40}$|(pass|pwd|token)[^.]{0,60}([a-z]!?\d|\d{6})|(code|\bpin)\b[^.]{0,20}\d{4}/im;
const ADDRESS = /(?<![\w.+-])[\w.+-]+(:\/\/[^\s?]+|@[\w-]+\.\w+)/g;
/** As in “Your password is Xk9mP2vLq8”. */
const STATED_PASSWORD = /password\W{0,4}( is |[:=])\W{0,4}(?=\S{0,30}\d)(?=\S{0,30}[a-z])[^\s/]{8}/i;

function patternsOf({ folder }: Packing, given: readonly string[]): string[] {
  return given.map((each) => (each.endsWith('/') || isFolder(path.resolve(folder, each)) ? `${each.replace(/\/$/, '')}/**` : each));
}

/** The matches of `--each`. @throws GridError BAD_SPEC if there is none */
export function findDocuments(packing: Packing, given: readonly string[]): Promise<FoundFile[]> {
  return findEach(packing, patternsOf(packing, given)).catch((error: unknown) => {
    if (!(error instanceof GridError)) throw error;
    if (!packing.leftOut.some(({ reason }) => reason === REASONS.folder)) throw withPath(error, '--each');
    throw new GridError(error.code, error.message, { path: '--each', fix: 'for the files in these folders, end the pattern with /' });
  });
}

/** Adds the files of the rows to `packing.locations`. @throws GridError BAD_SPEC if no file matches */
export async function readFileRows(packing: Packing, given: readonly string[]): Promise<InputRow[]> {
  const locationOf = (file: string): string => path.resolve(packing.folder, file);
  const found = await findDocuments(packing, given);
  const named = new Set(patternsOf(packing, given).map((pattern) => placeOf(packing, locationOf(pattern))));
  const options = new Set(packing.locations);
  const isSideFile = (file: string): boolean => TOOL_FILE.test(file) || SIDE_FILE.test(file) || options.has(locationOf(file));
  const mayBeMeant = ({ path: file, reason }: LeftOut): boolean =>
    (reason === REASONS.hidden ? HIDDEN_DOCUMENT.test(file) : reason !== REASONS.folder) && !isSideFile(file) && !packing.excludes(file);
  const missed = packing.leftOut
    .filter(mayBeMeant)
    .filter(({ path: file, reason }) => reason !== REASONS.link || !found.some((each) => each.path.startsWith(`${file}/`)))
    .map(({ path: file, reason }) => ({ ...rowOf(file), problem: `the file ${reason}; ${SENT_IF_NAMED.has(reason) ? DECIDE : OMIT}` }));
  const matched = found.filter((file) => !named.has(file.path));
  const secrets = await withholdSecrets(packing, matched);
  const rows: InputRow[] = [];
  for (const { path: place, location, size } of found) {
    if (!named.has(place) && (isSideFile(place) || (await isOfEarlierRun(location)))) continue;
    // The place of a file outside the folder exists only in a job.
    const isAtPlace = ifPossible(() => realpathSync(locationOf(place)) === realpathSync(location)) === true;
    const file = isAtPlace ? place : path.relative(packing.folder, location).replaceAll(path.sep, '/');
    const row = rowOf(file);
    packing.locations.push(location);
    try {
      if (size > MAX_BATCH_LINE_BYTES) throw new GridError('TOO_LARGE', `the file is larger than ${sizeText(MAX_BATCH_LINE_BYTES)}`);
      const bytes = await joinChunks(readChunks(location));
      const source = { name: file, bytes: [bytes] };
      // The reader of tables would refuse a document that starts with a code block.
      const isPlain = isUtf8(bytes) && !bytes.includes(0) && !/^(%PDF-|\{\\rtf)/.test(bytes.toString('latin1', 0, 5));
      const text = isPlain ? new TextDecoder().decode(bytes) : (await readWhole(source)).lines.join('');
      if (!named.has(place) && looksSecret(place, text, secrets.has(place)))
        throw new GridError('BAD_SPEC', `the file looks secret; ${DECIDE}`);
      if (!named.has(place) && RESULT_HEADER.test(text))
        throw new GridError('BAD_SPEC', `the file looks like an earlier result; ${DECIDE}`);
      rows.push({ ...row, values: [...row.values, text] });
    } catch (error) {
      const problem =
        error instanceof GridError ? [error.message, error.fix ?? []].flat().join(': ') : `${file} ${unreadableReason(error)}`;
      rows.push({ ...row, problem });
    }
    await packing.pause();
  }
  if (rows.length === 0)
    throw new GridError('BAD_SPEC', 'only earlier tables and files of other programs match', {
      path: '--each',
      fix: `to send a file, ${SEND}`,
    });
  return [...rows, ...missed];
}

/** Unlike a job, a table has the whole text of each file. @param isWithheld what a job would decide */
function looksSecret(place: string, text: string, isWithheld: boolean): boolean {
  if (!DOCUMENT.test(place)) return isWithheld || isSecretFile(place.replaceAll(' ', '-'), text);
  const words = place.replaceAll(/[_ ]/g, '-');
  const isProse = SENTENCE_END.test(text) && !CODE_WORD.test(text.replaceAll(ADDRESS, ''));
  const withoutTopic = isProse ? words.replaceAll(TOPIC, 'topic') : words;
  return STATED_PASSWORD.test(text) || isSecretFile(withoutTopic, text) || isSecretFile(withoutTopic.replace(DOCUMENT, '.txt'), '');
}

function rowOf(file: string): InputRow {
  const name = path.basename(file);
  return { where: file, values: [file, name, name.replace(/(?<=.)\.[^.]*$/s, ''), path.dirname(file)], text: JSON.stringify({ file }) };
}

/** Whether it is a file of stored answers, or the table beside one. */
async function isOfEarlierRun(location: string): Promise<boolean> {
  try {
    for await (const start of readChunks(location.endsWith(ANSWERS_SUFFIX) ? location : location + ANSWERS_SUFFIX))
      return new TextDecoder().decode(start).startsWith('{"batches":[');
  } catch {
    // Most files have none.
  }
  return false;
}
