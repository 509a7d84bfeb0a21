import { nullIfNotFound } from '#runtime/errors.ts';

import type { Batch } from '../api/models.ts';
import { hasEnded } from './progress.ts';
import type { Questions } from './questions.ts';
import { linesOfFile } from './responses.ts';
import { asksAgain, listsAllRequests, type Requests, runOf, supersedes, type TableAnswers } from './table-answers.ts';
import { cardOf, retried, type TableHost, type TablePlan } from './table-plan.ts';

/**
 * Chooses among the answers of a table's earlier runs: those that the caller has stored, and those in the grid's batches, which are
 * recognized by a digest in their metadata. They are read newest first.
 */

type Source = Batch | 'stored';

/** A running batch of an earlier run. */
interface Joinable {
  readonly batch: Batch;
  /** Its requests that allow enough tokens, and are not superseded. */
  readonly ids: readonly string[];
  readonly size: number;
}

export interface EarlierWork {
  /** The running batches to wait for, each with the requests that it will answer. */
  readonly joined: readonly (readonly [Batch, ReadonlySet<string>])[];
  /** The requests that must be sent. */
  readonly missing: ReadonlySet<string>;
}

/** Adds the newest answer to each request to `answers`. @param listed the grid's latest batches, newest first */
export async function readEarlier(
  host: TableHost,
  plan: TablePlan,
  { requests, answers, listed }: { readonly requests: Requests; readonly answers: TableAnswers; readonly listed: readonly Batch[] },
): Promise<EarlierWork> {
  const { api } = host;
  const { stored, questions } = plan;
  /** The requests whose older answers do not count. */
  const superseded = new Set<string>();
  const isUsable = (id: string): boolean => !superseded.has(id);
  const running: Joinable[] = [];

  function isUsableIn(batch: Batch, id: string): boolean {
    const { run, at = -1 } = stored.answers.get(id)?.askedAgain ?? {};
    return isUsable(id) && !(batch.created_at <= at && runOf(batch) !== run);
  }

  /** Returns the ids of the batch's requests. */
  async function readRunning(batch: Batch): Promise<string[]> {
    const all: string[] = [];
    const ids: string[] = [];
    const lines = linesOfFile<{ custom_id: string; body: Questions['limits'] }>(api, batch.input_file_id);
    for await (const { custom_id: id, body } of lines) {
      all.push(id);
      if ((body.max_tokens ?? 0) >= (questions.limits.max_tokens ?? 0) && isUsableIn(batch, id)) ids.push(id);
    }
    running.push({ batch, ids, size: all.length });
    return all;
  }

  /** Returns the ids of the batch's requests, or null if it has lost some. */
  async function read(source: Batch): Promise<string[] | null> {
    let batch = source;
    const ids = hasEnded(batch) ? null : await retried(host, () => readRunning(batch)).catch(nullIfNotFound);
    if (ids !== null) return ids;
    // A batch that has ended since has lost its input.
    if (!hasEnded(batch)) batch = await retried(host, () => api.batch(source.id));
    const ended = await retried(host, () => answers.collect(batch, 'earlier', (id) => isUsableIn(batch, id)));
    return listsAllRequests(batch) ? ended : null;
  }

  const isAllKept = [...stored.answers].every(([id, { text }]) => text === '' || requests.has(id));
  for (const source of sourcesOf(plan, listed)) {
    if (source === 'stored') answers.addStored(stored, isUsable);
    else if (isAllKept && stored.batches.includes(source.id)) answers.collected.add(source.id);
    else if (answers.texts.size < requests.size) {
      const batch = source.status === 'cancelling' ? await host.follow(() => api.batch(source.id), hasEnded) : source;
      // Its files may have been deleted. Any older answer to the same prompt may then be one that it has superseded.
      const ids = await read(batch).catch(nullIfNotFound);
      const possible = batch.metadata?.['prompt'] === plan.metadata.prompt ? requests.keys() : [];
      if (supersedes(batch)) for (const id of ids ?? possible) superseded.add(id);
    }
  }
  answers.dropOtherWeights();
  // A batch may wait for its model for a day.
  return join(plan.isOffline ? [] : running, new Set([...requests.keys()].filter((id) => !answers.texts.has(id))));
}

/** The table's batches and its stored answers, newest first. */
function sourcesOf({ stored, metadata, model }: TablePlan, listed: readonly Batch[]): Source[] {
  const { id: newest, created_at: storedAt = -1 } = stored.newest ?? {};
  const isListed = listed.some(({ id }) => id === newest);
  // A colleague's batch is not listed.
  const known = listed.findIndex((batch) => (isListed ? batch.id === newest : batch.created_at <= storedAt));
  const all = (listed as readonly Source[]).toSpliced(known < 0 ? listed.length : known, 0, 'stored');
  const isOwn = (source: Source): boolean =>
    source === 'stored' ? stored.answers.size > 0 : source.metadata?.['table'] === metadata.table;
  const oldest = all.findLastIndex(isOwn);
  // The input or the model may have had another name when the rows were asked again.
  const maySupersede = (source: Source): boolean =>
    source !== 'stored' && asksAgain(source) && cardOf(source)?.fingerprint === model.fingerprint;
  return all.filter((source, at) => isOwn(source) || (at < oldest && maySupersede(source)));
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
