import { UPSTREAM_POLL_MS } from '#contract/inference/models.ts';

import type { CallableModel } from '../api/models.ts';
import { listed } from '../pack/amounts.ts';
import type { Packing } from '../pack/packing.ts';
import { readWhole } from '../pack/read-lines.ts';
import { badFlag } from '../run-flags/units.ts';
import { readInputTable, sourceOf, type TableSource } from './input-table.ts';
import { placeholdersOf, type QuestionFlags, questionsOf, rowFiller } from './questions.ts';
import { batchesOf, digestOf, type TableHost, TableRun } from './table-run.ts';

export interface TableFlags extends TableSource, Omit<QuestionFlags, 'prompt'> {
  readonly model: string;
  readonly prompt?: string | undefined;
  /** The path of a JSON Schema. */
  readonly schema?: string | undefined;
  readonly limit?: number | undefined;
  /** Answers are reused only between runs with the same one. Default: that of the table's latest batch. */
  readonly revision?: string | undefined;
  /** The user states that the model's server has kept its weights through its restarts. */
  readonly sameWeights?: boolean | undefined;
}

/** An agent's report may take a second. */
const NOTICE_MS = UPSTREAM_POLL_MS + 1_000;

/** The model once its agents have asked their servers again. A script may have replaced the weights a moment ago. */
function afterNextPoll({ api, follow, onProgress }: TableHost, name: string): Promise<CallableModel> {
  const until = performance.now() + NOTICE_MS;
  onProgress('checking whether the model’s server has changed');
  return follow(
    () => api.callableModel(name),
    () => performance.now() >= until,
  );
}

/**
 * Reads and checks everything, and uploads nothing. Warnings go to `packing`.
 *
 * @param hasAnswers the caller has stored some
 * @throws GridError
 */
export async function planTable(host: TableHost, packing: Packing, given: TableFlags, hasAnswers = false): Promise<TableRun> {
  const { csv, jsonl, each, schema, limit } = given;
  if ([csv, jsonl, each].filter((source) => source !== undefined).length !== 1)
    throw badFlag('--model', 'a model needs exactly one source of rows', 'give --csv FILE, --jsonl FILE or --each PATTERN');
  const flags = { ...given, prompt: given.prompt ?? (each === undefined ? '' : '{text}') };
  const tableOf = ({ fingerprint }: CallableModel): string => digestOf(fingerprint, flags.prompt, csv ?? jsonl ?? each?.[0]);
  let model = await host.api.callableModel(given.model);
  if (given.sameWeights === true) model = { ...model, registrations: undefined };
  const [latest] = await batchesOf(host, tableOf(model));
  if (model.registrations?.length && (hasAnswers || latest !== undefined)) model = await afterNextPoll(host, given.model);
  const revision = given.revision ? digestOf(given.revision) : latest?.metadata?.['revision'];
  const schemaText = schema && (await readWhole(await sourceOf(packing, schema, '--schema'))).lines.join('');
  const questions = questionsOf(model, flags, schemaText);
  const table = await readInputTable(packing, given, placeholdersOf(flags));
  const places = table.rows.map(({ where }) => where);
  const name = csv ?? jsonl ?? listed(places, 1);
  const metadata = {
    table: tableOf(model),
    model: model.id,
    name: name.slice(0, 200),
    ...(revision && { revision }),
  };
  const fillerOf = rowFiller(table, flags, questions);
  return new TableRun(host, {
    model,
    questions,
    table: { ...table, rows: table.rows.slice(0, limit) },
    fillerOf,
    metadata,
    sameWeights: given.sameWeights === true,
    // The context decides where a text is truncated.
    revision: `${revision ?? ''}${given.truncate === true ? `\n${model.context_length}` : ''}`,
  });
}
