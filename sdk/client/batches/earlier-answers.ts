import { MAX_REVISED_REQUESTS } from '#contract/inference/batch-limits.ts';
import { nullIfNotFound } from '#runtime/errors.ts';

import type { Batch } from '../api/models.ts';
import { hasEnded } from './progress.ts';
import type { Questions } from './questions.ts';
import { linesOfFile } from './responses.ts';
import type { Requests, TableAnswers } from './table-answers.ts';
import { retried, type TableHost, type TablePlan } from './table-plan.ts';

/**
 * Finds the answers of a table's earlier runs: those that the caller has stored, and those in the grid's batches, which are recognized by a
 * digest in their metadata. They are read newest first.
 */

type Source = Batch | 'stored';

/** A running batch of an earlier run. */
interface Joinable {
  readonly batch: Batch;
  /** Its requests that allow enough tokens. */
  readonly ids: readonly string[];
  readonly size: number;
}

export interface EarlierWork {
  /** The running batches to wait for, each with the requests that it will answer. */
  readonly joined: readonly (readonly [Batch, ReadonlySet<string>])[];
  /** The requests that must be sent. */
  readonly missing: ReadonlySet<string>;
}

/** The revision of each request whose answers were ever discarded. @param discards gives all of them a new one */
export async function revisionsOf(host: TableHost, digests: readonly string[], discards: boolean): Promise<Map<string, string>> {
  const { api } = host;
  const all = new Map<string, string>();
  for (let from = 0; from < digests.length; from += MAX_REVISED_REQUESTS) {
    const part = digests.slice(from, from + MAX_REVISED_REQUESTS);
    const { revisions } = await retried(host, () => (discards ? api.discardAnswers(part) : api.requestRevisions(part)));
    for (const [digest, revision] of Object.entries(revisions)) all.set(digest, revision);
  }
  return all;
}

/** Adds the newest answer to each request to `answers`. @param listed the grid's latest batches, newest first */
export async function readEarlier(
  host: TableHost,
  plan: TablePlan,
  { requests, answers, listed }: { readonly requests: Requests; readonly answers: TableAnswers; readonly listed: readonly Batch[] },
): Promise<EarlierWork> {
  const { api } = host;
  const { stored, questions } = plan;
  const running: Joinable[] = [];

  async function readRunning(batch: Batch): Promise<Joinable> {
    const ids: string[] = [];
    let size = 0;
    const lines = linesOfFile<{ custom_id: string; body: Questions['limits'] }>(api, batch.input_file_id);
    for await (const { custom_id: id, body } of lines) {
      size++;
      if ((body.max_tokens ?? 0) >= (questions.limits.max_tokens ?? 0)) ids.push(id);
    }
    return { batch, ids, size };
  }

  async function read(source: Batch): Promise<void> {
    if (!hasEnded(source) && source.metadata?.['truncated_at'] !== plan.metadata.truncated_at) return;
    const joinable = hasEnded(source) ? null : await retried(host, () => readRunning(source)).catch(nullIfNotFound);
    if (joinable !== null) return void running.push(joinable);
    // A batch that has ended since has lost its input.
    const batch = hasEnded(source) ? source : await retried(host, () => api.batch(source.id));
    await retried(host, () => answers.collect(batch, 'earlier'));
  }

  let isAllKept = [...stored.answers].every(([id, answer]) => answers.accepts(id, answer));
  for (const source of sourcesOf(plan, listed)) {
    if (source === 'stored') {
      answers.addStored(stored);
      isAllKept &&= answers.moved.size === 0;
    } else if (isAllKept && stored.batches.includes(source.id)) answers.collected.add(source.id);
    else if (answers.texts.size < requests.size) {
      const batch = source.status === 'cancelling' ? await host.follow(() => api.batch(source.id), hasEnded) : source;
      // Its files may have been deleted.
      await read(batch).catch(nullIfNotFound);
    }
  }
  answers.dropOtherWeights();
  // A batch may wait for its model for a day.
  return join(plan.isOffline ? [] : running, new Set([...requests.keys()].filter((id) => !answers.texts.has(id))));
}

/** The table's batches and its stored answers, newest first. */
function sourcesOf({ stored, metadata }: TablePlan, listed: readonly Batch[]): Source[] {
  const { id: newest, created_at: storedAt = -1 } = stored.newest ?? {};
  const isListed = listed.some(({ id }) => id === newest);
  // A colleague's batch is not listed.
  const known = listed.findIndex((batch) => (isListed ? batch.id === newest : batch.created_at <= storedAt));
  const all = (listed as readonly Source[]).toSpliced(known < 0 ? listed.length : known, 0, 'stored');
  return all.filter((source) => source === 'stored' || source.metadata?.['table'] === metadata.table);
}

/** A batch delivers only at its end, so one that mostly has other requests is not worth the wait. */
function join(running: readonly Joinable[], missing: Set<string>): EarlierWork {
  const joined: [Batch, Set<string>][] = [];
  for (const { batch, ids, size } of running) {
    const useful = ids.filter((id) => missing.has(id));
    if (useful.length === 0 || useful.length < size / 2) continue;
    for (const id of useful) missing.delete(id);
    joined.push([batch, new Set(useful)]);
  }
  return { joined, missing };
}
