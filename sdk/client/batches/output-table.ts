import { answerCell, quotedCell } from '#contract/csv.ts';

import type { InputRow } from './input-row.ts';
import type { InputTable } from './input-table.ts';
import type { Cell } from './questions.ts';

/** Writes the user's table with the columns of the answers. */

export type TableFormat = 'csv' | 'tsv' | 'jsonl';

/** The added cells of a row, of which the last is its error. Null is a missing value. */
export type AddedCells = (row: number) => readonly (Cell | null)[];

const BLOCK_LENGTH = 256 * 1024;

/** A name that the table already has gets a prefix, so that the user's column keeps its own. */
export function freeNames(added: readonly string[], { columns }: InputTable): string[] {
  const taken = new Set(columns);
  return added.map((wanted) => {
    let name = wanted;
    while (taken.has(name)) name = `result.${name}`;
    taken.add(name);
    return name;
  });
}

function* jsonLines({ columns, rows, csv }: InputTable, names: readonly string[], added: AddedCells): Generator<string> {
  const field = (name: string | undefined, json: string): string => `${JSON.stringify(name)}:${json}`;
  // A reader of JSON keeps only one field of each name.
  const taken = new Set([...columns, ...names]);
  const keys = columns.map((name, at) => {
    if (name !== '' && columns.indexOf(name) === at) return name;
    let key = `${name || 'column'} ${at + 1}`;
    while (taken.has(key)) key += '_';
    taken.add(key);
    return key;
  });
  const fieldsOf = ({ text, values }: InputRow): string[] =>
    csv === undefined
      ? [text.slice(1, -1).trim()].filter((fields) => fields !== '')
      : keys.map((key, at) => field(key, JSON.stringify(values[at] ?? '')));
  for (const [n, row] of rows.entries())
    yield `{${[...fieldsOf(row), ...added(n).map((cell, at) => field(names[at], cell?.json ?? 'null'))].join(',')}}\n`;
}

/** A CSV input decides the delimiter unless tabs are asked for, and its rows are repeated as they were written. */
function* csvLines(table: InputTable, names: readonly string[], added: AddedCells, format: TableFormat): Generator<string> {
  const { columns, rows } = table;
  const csv = format === 'tsv' && table.csv?.delimiter !== '\t' ? undefined : table.csv;
  const { delimiter = format === 'tsv' ? '\t' : ',', lineEnd = '\r\n' } = csv ?? {};
  // Only the cells of a CSV file were meant for a spreadsheet.
  const ownCell = table.csv === undefined ? answerCell : quotedCell;
  const joined = (cells: readonly string[]): string => columns.map((_, at) => ownCell(cells[at] ?? '', delimiter)).join(delimiter);
  const line = (own: string, texts: readonly string[]): string =>
    [own, ...texts.map((text) => answerCell(text, delimiter))].join(delimiter) + lineEnd;
  yield line(csv?.head ?? joined(columns), names);
  for (const [n, { text, values }] of rows.entries()) {
    const answers = added(n).map((cell) => cell?.text ?? '');
    yield line(csv === undefined ? joined(values) : text, answers);
  }
}

/** The bytes of the result. `names` are those of the added cells. */
export function* tableBytes(table: InputTable, format: TableFormat, names: readonly string[], added: AddedCells): Generator<Uint8Array> {
  const lines = (): Generator<string> => (format === 'jsonl' ? jsonLines(table, names, added) : csvLines(table, names, added, format));
  function isAscii(): boolean {
    for (const line of lines()) if (/\P{ASCII}/u.test(line)) return false;
    return true;
  }
  // Excel reads UTF-8 only after a byte order mark, which other programs take for a part of the first name.
  const isOfProgram = table.csv?.lineEnd === '\n';
  const encoding = format === 'jsonl' ? 'utf8' : (table.csv?.encoding ?? (isOfProgram || isAscii() ? 'utf8' : 'utf8-mark'));
  const bytesOf = (text: string): Uint8Array => Buffer.from(text, encoding === 'utf16' ? 'utf16le' : 'utf8');
  let block = encoding === 'utf8' ? '' : '\uFEFF';
  for (const line of lines()) {
    block += line;
    if (block.length < BLOCK_LENGTH) continue;
    yield bytesOf(block);
    block = '';
  }
  yield bytesOf(block);
}
