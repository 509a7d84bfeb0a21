import { isNumber } from '#contract/csv.ts';

type Row = readonly (string | null)[];

const collator = new Intl.Collator(undefined, { numeric: true });

/** Undefined for a cell without a value, which sorts last in both directions. */
function keyOf(cell: string | null | undefined): number | string | undefined {
  if (cell === null || cell === undefined || /^(|nan|na)$/i.test(cell)) return undefined;
  if (/^[-+]?inf(inity)?$/i.test(cell)) return cell.startsWith('-') ? -Infinity : Infinity;
  return isNumber(cell) ? Number(cell) : cell;
}

/** Whether the column has numbers and no other values. */
export function isNumeric(rows: readonly Row[], column: number): boolean {
  const keys = rows.map((row) => keyOf(row[column]));
  return keys.some((key) => typeof key === 'number') && keys.every((key) => typeof key !== 'string');
}

/** Numbers sort by value, and before text. Equal cells keep their order. */
export function sortRows(rows: readonly Row[], column: number, descending: boolean): Row[] {
  const keyed = rows.map((row) => ({ row, key: keyOf(row[column]) }));
  keyed.sort(({ key: a }, { key: b }) => {
    if (a === undefined || b === undefined) return Number(a === undefined) - Number(b === undefined);
    if (typeof a !== typeof b) return typeof a === 'number' ? -1 : 1;
    const order = typeof a === 'string' ? collator.compare(a, String(b)) : Number(a > Number(b)) - Number(a < Number(b));
    return descending ? -order : order;
  });
  return keyed.map(({ row }) => row);
}
