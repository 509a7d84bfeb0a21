import { nullIfNotFound } from '#runtime/errors.ts';

import type { CallableModel } from '../api/models.ts';
import { listed } from '../pack/amounts.ts';
import type { Packing } from '../pack/packing.ts';
import { readWhole } from '../pack/read-lines.ts';
import { badFlag } from '../run-flags/units.ts';
import { readInputTable, sourceOf, type TableSource } from './input-table.ts';
import { placeholdersOf, type QuestionFlags, questionsOf, rowFiller } from './questions.ts';
import { cardOf, latestBatches, NO_ANSWERS, type StoredAnswers, type TableHost } from './table-plan.ts';
import { digestOf, TableRun } from './table-run.ts';

export interface TableFlags extends TableSource, Omit<QuestionFlags, 'prompt'> {
  readonly model: string;
  readonly prompt?: string | undefined;
  /** The path of a JSON Schema. */
  readonly schema?: string | undefined;
  readonly limit?: number | undefined;
  /** Keeps earlier answers without a question, although the grid cannot identify the model's weights. */
  readonly sameWeights?: boolean | undefined;
  /** Also keeps the answers of a run whose servers may have had different weights. */
  readonly mixedWeights?: boolean | undefined;
  /** Uses all servers of the model, even if the grid cannot compare their weights. */
  readonly allServers?: boolean | undefined;
  /** Discards the earlier answers of these rows, also for later runs and for colleagues. */
  readonly askAgain?: boolean | undefined;
}

/** An upstream's model leaves the grid's list with its machine. Its answers remain, and an earlier run has what is needed to find them. */
async function findModel(
  host: TableHost,
  id: string,
  stored: StoredAnswers,
  tableOf: (model: Pick<CallableModel, 'fingerprint'>) => string,
): Promise<{ model: CallableModel; isOffline: boolean }> {
  try {
    return { model: await host.api.callableModel(id), isOffline: false };
  } catch (error) {
    nullIfNotFound(error);
    const cards = (await latestBatches(host)).flatMap((batch) => {
      const card = batch.metadata?.['model'] === id ? cardOf(batch) : undefined;
      return card === undefined ? [] : { model: { ...card, id }, table: batch.metadata?.['table'] };
    });
    // Another table may have used other settings of the model since.
    const own = cards.find(({ model, table }) => table === tableOf(model))?.model;
    const known = [own, stored.model, cards[0]?.model].find((model) => model?.id === id);
    if (known === undefined) throw error;
    return { model: { ...known, weights_identified: false, listed_weights: undefined }, isOffline: true };
  }
}

/**
 * Reads and checks everything, and uploads nothing. Warnings go to `packing`.
 *
 * @throws GridError
 */
export async function planTable(host: TableHost, packing: Packing, given: TableFlags, stored = NO_ANSWERS): Promise<TableRun> {
  const { csv, jsonl, each, schema, limit, sameWeights = false, mixedWeights = false, askAgain = false } = given;
  if (sameWeights && askAgain) throw badFlag('--ask-again', 'it discards the answers that --same-weights keeps', 'give only one of them');
  if ([csv, jsonl, each].filter((source) => source !== undefined).length !== 1)
    throw badFlag('--model', 'a model needs exactly one source of rows', 'give --csv FILE, --jsonl FILE or --each PATTERN');
  const flags = { ...given, prompt: given.prompt ?? (each === undefined ? '' : '{text}') };
  const tableOf = ({ fingerprint }: Pick<CallableModel, 'fingerprint'>): string =>
    digestOf(fingerprint, flags.prompt, csv ?? jsonl ?? each?.[0]);
  const { model, isOffline } = await findModel(host, given.model, stored, tableOf);
  const schemaText = schema && (await readWhole(await sourceOf(packing, schema, '--schema'))).lines.join('');
  const questions = questionsOf(model, flags, schemaText);
  const table = await readInputTable(packing, given, placeholdersOf(flags));
  const places = table.rows.map(({ where }) => where);
  const name = csv ?? jsonl ?? listed(places, 1);
  const { kind, fingerprint, context_length: context } = model;
  const metadata = {
    table: tableOf(model),
    model: model.id,
    name: name.slice(0, 200),
    card: JSON.stringify({ kind, fingerprint, context_length: context }),
    ...(given.truncate === true && { truncated_at: String(context) }),
  };
  const fillerOf = rowFiller(table, flags, questions);
  return new TableRun(host, {
    model,
    isOffline,
    questions,
    table: { ...table, rows: table.rows.slice(0, limit) },
    fillerOf,
    metadata,
    stored,
    sameWeights: sameWeights || mixedWeights,
    mixedWeights,
    allServers: given.allServers === true || model.weights_identified,
    askAgain,
  });
}
