import { createHash } from 'node:crypto';
import { buffer } from 'node:stream/consumers';

import { explainIssues } from '#contract/explain.ts';
import { MAX_ROW_BYTES, rowProblem, type ShardTable, TableRow } from '#contract/jobs/shard-table.ts';
import { parseJson } from '#contract/json-value.ts';
import { GridError } from '#runtime/errors.ts';
import { evictOldest } from '#runtime/evict-oldest.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';
import type { Objects } from '#runtime/objects/objects.ts';

import { deleteDamaged } from '../damaged-object.ts';

const PAGE_BYTES = 64 * 1024;
const MAX_CACHED_PAGES = 8;
const NEWLINE = 0x0a;

type Source = Pick<Objects, 'open' | 'head' | 'verify' | 'delete'>;
type RowCheck = (row: TableRow) => string | null;

/** Consecutive rows that are read with one range request. */
interface Page {
  readonly firstRow: number;
  readonly offset: number;
  readonly size: number;
  readonly sha256: string;
}

/** Random access to the rows of a shard table. One pass over the object finds the pages; only a few of them are in memory at a time. */
export class TableRows {
  readonly #objects: Source;
  readonly #table: ShardTable;
  #pages: Promise<readonly Page[]> | null = null;
  readonly #cached = new Map<Page, Promise<readonly string[]>>();

  constructor(objects: Source, table: ShardTable) {
    this.#objects = objects;
    this.#table = table;
  }

  /** Validates every row. `problemOf` says what else is wrong with a valid one. @throws GridError BAD_SPEC, OBJECT_MISSING */
  async check(problemOf: RowCheck = () => null): Promise<void> {
    await this.#scan((line, index) => {
      const problem = lineProblem(this.#table, line, problemOf);
      if (problem !== null) throw badTable(`row ${index}: ${problem}`);
    });
  }

  /** A row of a table that passed `check`. @throws GridError OBJECT_MISSING if the object is gone or damaged */
  async row(index: number): Promise<TableRow> {
    if (this.#pages === null) {
      this.#pages = this.#scan(() => {});
      this.#pages.catch(() => (this.#pages = null));
    }
    const page = pageOf(await this.#pages, index);
    const line = page && (await this.#lines(page))[index - page.firstRow];
    if (line === undefined) throw new RangeError(`the shard table has no row ${index}`);
    return JSON.parse(line) as TableRow;
  }

  #lines(page: Page): Promise<readonly string[]> {
    const lines = this.#cached.get(page) ?? this.#read(page);
    this.#cached.delete(page);
    this.#cached.set(page, lines);
    lines.catch(() => this.#cached.delete(page));
    evictOldest(this.#cached, MAX_CACHED_PAGES);
    return lines;
  }

  async #read({ offset, size, sha256 }: Page): Promise<readonly string[]> {
    const opened = await this.#objects.open(this.#table.object.sha256, { first: offset, last: offset + size - 1 });
    const bytes = opened && (await buffer(opened.stream));
    if (bytes === null || sha256Hex(bytes) !== sha256) throw await this.#discardAndExplain();
    return bytes.toString('utf8').split('\n');
  }

  async #scan(onLine: (line: Buffer, index: number) => void): Promise<readonly Page[]> {
    try {
      return await this.#findPages(onLine);
    } catch (error) {
      // A damaged object can fail in any way before its hash is known.
      throw (await deleteDamaged(this.#objects, this.#table.object.sha256)) ? await this.#discardAndExplain() : error;
    }
  }

  async #findPages(onLine: (line: Buffer, index: number) => void): Promise<readonly Page[]> {
    const { object, count } = this.#table;
    const opened = await this.#objects.open(object.sha256);
    if (opened === null) throw await this.#discardAndExplain();
    const whole = createHash('sha256');
    const pages: Page[] = [];
    let rows = 0;
    let page = { firstRow: 0, offset: 0 };
    /** The bytes from the start of the current page, of which `scanned` are complete lines. */
    let pending = Buffer.alloc(0);
    let scanned = 0;
    const closePage = (): void => {
      pages.push({ ...page, size: scanned, sha256: sha256Hex(pending.subarray(0, scanned)) });
      page = { firstRow: rows, offset: page.offset + scanned };
      pending = pending.subarray(scanned);
      scanned = 0;
    };
    for await (const chunk of opened.stream as AsyncIterable<Uint8Array>) {
      whole.update(chunk);
      pending = Buffer.concat([pending, chunk]);
      for (let end = pending.indexOf(NEWLINE, scanned); end >= 0; end = pending.indexOf(NEWLINE, scanned)) {
        if (rows === count) throw badTable(`it has more than the stated ${count} rows`);
        onLine(pending.subarray(scanned, end), rows++);
        scanned = end + 1;
        if (scanned >= PAGE_BYTES) closePage();
      }
      if (pending.length - scanned > MAX_ROW_BYTES) throw badTable(`row ${rows}: ${TOO_LONG}`);
    }
    if (whole.digest('hex') !== object.sha256) throw await this.#discardAndExplain();
    if (pending.length > scanned) throw badTable('its last row does not end with a newline');
    if (rows < count) throw badTable(`it has ${rows} rows, not the stated ${count}`);
    if (scanned > 0) closePage();
    return pages;
  }

  async #discardAndExplain(): Promise<GridError> {
    const { sha256 } = this.#table.object;
    await deleteDamaged(this.#objects, sha256);
    return new GridError('OBJECT_MISSING', `the shard table (object ${sha256}) is damaged or missing in the store`, {
      path: 'shards.table.object',
      fix: 'submit the job again, which uploads the table again',
    });
  }
}

const TOO_LONG = `it is longer than ${MAX_ROW_BYTES} bytes`;

function pageOf(pages: readonly Page[], index: number): Page | undefined {
  let low = 0;
  let high = pages.length - 1;
  while (low < high) {
    const middle = Math.ceil((low + high) / 2);
    if ((pages[middle]?.firstRow ?? 0) <= index) low = middle;
    else high = middle - 1;
  }
  return pages[low];
}

function badTable(problem: string): GridError {
  return new GridError('BAD_SPEC', `the shard table is invalid: ${problem}`, {
    path: 'shards.table.object',
    fix: 'docs/reference/job-spec.md describes its rows',
  });
}

function lineProblem(table: ShardTable, line: Buffer, problemOf: RowCheck): string | null {
  if (line.length > MAX_ROW_BYTES) return TOO_LONG;
  const value = parseJson(line.toString('utf8'));
  if (value === undefined) return 'it is not JSON';
  const row = TableRow.safeParse(value);
  if (row.success) return rowProblem(table, row.data) ?? problemOf(row.data);
  const { path, message } = explainIssues(row.error);
  return path === '' ? message : `${path}: ${message}`;
}
