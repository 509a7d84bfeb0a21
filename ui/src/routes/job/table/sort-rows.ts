import { isQuantity } from '#contract/csv.ts';

type Row = readonly (string | null)[];

const collator = new Intl.Collator(undefined, { numeric: true });

/** Whether the commas in a column's numbers are decimal. If all are like `1,250`, the browser's language decides. */
function hasDecimalCommas(numbers: readonly string[]): boolean {
  if (numbers.some((text) => /(^[-+]?0?|\d{4}|\.\d+),|,(\d{0,2}|\d{4,})(?!\d)/.test(text))) return true;
  return !numbers.some((text) => /\.|,.*,/.test(text)) && (1.5).toLocaleString().includes(',');
}

/** Returns a function that gives the number of a cell of this column, or NaN. A percentage is a fraction only beside plain numbers. */
export function numberReader(rows: readonly Row[], column: number): (cell: string) => number {
  const numbers = rows.map((row) => row[column] ?? '').filter(isQuantity);
  const isDecimal = hasDecimalCommas(numbers);
  const percent = numbers.every((text) => text.endsWith('%')) ? 1 : 100;
  return (cell) => {
    if (/^[-+]?inf(inity)?$/i.test(cell)) return cell.startsWith('-') ? -Infinity : Infinity;
    if (!isQuantity(cell)) return NaN;
    const plain = isDecimal && /,[^,.]*$/.test(cell) ? cell.replaceAll('.', '').replace(',', '.') : cell.replaceAll(',', '');
    return Number.parseFloat(plain) / (cell.endsWith('%') ? percent : 1);
  };
}

/** Undefined for a cell without a value, which sorts last in both directions. */
function keysOf(rows: readonly Row[], column: number): (number | string | undefined)[] {
  const numberOf = numberReader(rows, column);
  return rows.map((row) => {
    const cell = row[column] ?? '';
    if (/^(|nan|na)$/i.test(cell)) return undefined;
    const number = numberOf(cell);
    return Number.isNaN(number) ? cell : number;
  });
}

/** Whether the column has numbers and no other values. */
export function isNumeric(rows: readonly Row[], column: number): boolean {
  const keys = keysOf(rows, column);
  return keys.some((key) => typeof key === 'number') && keys.every((key) => typeof key !== 'string');
}

/** Numbers sort by value, and before text. Equal cells keep their order. */
export function sortRows(rows: readonly Row[], column: number, descending: boolean): Row[] {
  const keys = keysOf(rows, column);
  const keyed = rows.map((row, at) => ({ row, key: keys[at] }));
  keyed.sort(({ key: a }, { key: b }) => {
    if (a === undefined || b === undefined) return Number(a === undefined) - Number(b === undefined);
    if (typeof a !== typeof b) return typeof a === 'number' ? -1 : 1;
    const order = typeof a === 'string' ? collator.compare(a, String(b)) : Number(a > Number(b)) - Number(a < Number(b));
    return descending ? -order : order;
  });
  return keyed.map(({ row }) => row);
}
