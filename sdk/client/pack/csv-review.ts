import { resolverOf } from '#contract/jobs/placeholders.ts';

import { counted } from './amounts.ts';
import { doubtAbout, NUMBER, shown } from './value-doubts.ts';

/** Finds the rows of a CSV file that are probably not meant as shards, and the values that are probably mistyped. It changes none. */

const TOTAL = /^((grand |sub-?)?totals?|totaal|totale|(gesamt|zwischen)?summe|gesamt(ergebnis)?)\s*(:|\(.*\))?$/i;
/** These words are also common parameter values, so they mark a total only in a last row with empty cells. */
const STATISTIC = /^(sum|mean|average|avg|median|count)\s*:?$/i;
const COMMENT = /^(#\s|#[a-z]{2}[a-z]*\s|\/\/\s)/i;
/** Programs take these words in place of a number. */
const KEYWORD = /^(none|null|nan|-?inf(inity)?|auto|all|default|true|false)$/i;
const MAX_WARNINGS = 8;
/** A column with at least this many numbers for each other value is one of numbers. */
const NUMBERS_PER_TEXT = 3;

interface Row {
  readonly line: number;
  readonly values: readonly string[];
}

/** The first occurrence of something, and how often it occurs. */
interface Finding {
  readonly line: number;
  readonly text: string;
  count: number;
}

interface Column {
  readonly name: string;
  readonly isUsed: boolean;
  numbers: number;
  texts: Finding | undefined;
}

export class CsvReview {
  readonly #file: string;
  readonly #columns: readonly Column[];
  readonly #findings = new Map<string, Finding>();
  #first: Row | undefined;
  /** A row is judged when the next one arrives, because the last one has its own rules. */
  #last: Row | undefined;

  /** `wanted` are the job's placeholders. If they name no column, the program may read any. */
  constructor(file: string, names: readonly string[], wanted: readonly string[]) {
    const used = new Set(wanted.flatMap((name) => resolverOf(names)(name) ?? []));
    this.#file = file;
    this.#columns = names.map((name) => ({ name, isUsed: used.size === 0 || used.has(name), numbers: 0, texts: undefined }));
  }

  add(row: Row): void {
    if (this.#last !== undefined) this.#judge(this.#last, false);
    this.#last = row;
  }

  /** Call it once, after the last row. */
  warnings(): string[] {
    if (this.#last !== undefined) this.#judge(this.#last, true);
    const unitsLine = this.#unitsLine();
    const findings = [...this.#findings.values()].filter(({ line, count }) => line !== unitsLine || count > 1);
    if (unitsLine !== undefined) findings.push({ line: unitsLine, text: asShard('units or a second header'), count: 1 });
    for (const { isUsed, numbers, texts } of this.#columns)
      if (isUsed && texts !== undefined && texts.line !== unitsLine && numbers >= NUMBERS_PER_TEXT * texts.count) findings.push(texts);
    const lines = findings
      .sort((a, b) => a.line - b.line)
      .map(
        ({ line, text, count }) => `line ${line} of ${this.#file}${count > 1 ? ` (and ${counted(count - 1, 'more line')})` : ''}${text}`,
      );
    const more = lines.length - MAX_WARNINGS;
    return more > 0 ? [...lines.slice(0, MAX_WARNINGS), `${this.#file} has ${counted(more, 'more warning')}`] : lines;
  }

  #note(key: string, line: number, text: string): void {
    const finding = this.#findings.get(key) ?? { line, text, count: 0 };
    finding.count += 1;
    this.#findings.set(key, finding);
  }

  #judge(row: Row, isLast: boolean): void {
    const { line, values } = row;
    const label = values.find((value) => value !== '')?.trim() ?? '';
    if (TOTAL.test(label) || (isLast && STATISTIC.test(label) && values.includes('')))
      return this.#note('total', line, asShard(`a total (${shown(label)})`));
    if (COMMENT.test(label)) return this.#note('comment', line, asShard('a comment'));
    this.#first ??= row;
    for (const [n, column] of this.#columns.entries()) {
      const value = values[n] ?? '';
      const isNumber = NUMBER.test(value);
      const doubt = !column.isUsed || (isNumber && !value.includes('E+')) ? null : doubtAbout(value);
      if (doubt !== null) this.#note(`${n} ${doubt}`, line, `: ${column.name}${value === '' ? '' : ` ${shown(value)}`} ${doubt}`);
      if (isNumber) column.numbers += 1;
      else if (doubt === null && value !== '' && !KEYWORD.test(value)) {
        column.texts ??= { line, text: `: ${column.name} ${shown(value)} is text in a column of numbers`, count: 0 };
        column.texts.count += 1;
      }
    }
  }

  /** The line of the first row, if it has no number, and is the only text in a column of numbers. */
  #unitsLine(): number | undefined {
    const { line, values = [] } = this.#first ?? {};
    const isOnlyText = ({ numbers, texts }: Column): boolean => numbers > 1 && texts?.line === line && texts?.count === 1;
    return this.#columns.some(isOnlyText) && !values.some((value) => NUMBER.test(value)) ? line : undefined;
  }
}

function asShard(what: string): string {
  return ` looks like ${what}, but becomes a shard. Delete the line if it is not one`;
}
