import '../app/no-eval.ts';

import { expose } from 'comlink';

import { GridError, messageOf } from '#runtime/errors.ts';
import { planTable, type TableFlags } from '#sdk/client/batches/plan-table.ts';
import type { TableHost } from '#sdk/client/batches/table-plan.ts';
import type { TableRun } from '#sdk/client/batches/table-run.ts';
import { Packing } from '#sdk/client/pack/packing.ts';

import { createGridHttp } from '../live/grid-http.ts';
import { GridProblem, isTransient, RETRY_MS } from '../live/problem.ts';
import { type DroppedFile, mountFiles } from '../platform/mounted-files.ts';
import { type Outcome, outcomeOf } from './outcome.ts';

/** Asks a model about a table with the code of `batches run`. Earlier answers come from the grid's batches. */

export interface AnsweredTable {
  readonly content: Blob;
  readonly rows: number;
  readonly failed: number;
  readonly reused: number;
  /** Why rows have failed, and the warnings about the input. */
  readonly notes: readonly string[];
}

const POLL_MS = 500;

async function follow<T>(poll: () => Promise<T>, isOver: (state: T) => boolean): Promise<T> {
  for (;;) {
    let pause = POLL_MS;
    try {
      const state = await poll();
      if (isOver(state)) return state;
    } catch (error) {
      const code = error instanceof GridProblem ? error.problem.code : error instanceof GridError ? error.code : '';
      // The model API has the codes in lower case.
      if (code.endsWith('not_found')) throw new GridError('NOT_FOUND', messageOf(error));
      if (!isTransient({ code: code.toUpperCase() })) throw error;
      pause = RETRY_MS;
    }
    await new Promise((resolve) => setTimeout(resolve, pause));
  }
}

const runner = {
  run(
    key: string,
    files: readonly DroppedFile[],
    flags: TableFlags,
    format: 'csv' | 'jsonl',
    onProgress: TableHost['onProgress'],
    keepsAnswers: TableHost['keepsAnswers'],
  ): Promise<Outcome<AnsweredTable>> {
    return outcomeOf(async () => {
      mountFiles(files);
      const http = createGridHttp({ base: '', key, fetch: (url, init) => fetch(url, init) });
      // The run recognizes an offline model by the error of `follow`.
      const api = { ...http, callableModel: (id: string) => follow(() => http.callableModel(id), Boolean) };
      let packing: Packing;
      let run: TableRun;
      do {
        packing = new Packing('/', { fromFlags: true });
        run = await planTable({ api, follow, onProgress, keepsAnswers }, packing, flags);
        await run.start();
        await run.finish();
      } while (await run.hasMistakenKind());
      const content = new Blob(Array.from(run.bytes(format), (bytes) => new Uint8Array(bytes)));
      const notes = [...run.failureNotes('run the form again'), ...packing.warnings];
      return { content, rows: run.rows, failed: run.failures().length, reused: run.counts.reused, notes };
    });
  },
};

export type TableRunner = typeof runner;

expose(runner);
