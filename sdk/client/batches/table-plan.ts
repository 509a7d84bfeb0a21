import { ifPossible } from '#runtime/errors.ts';

import type { Batch, CallableModel } from '../api/models.ts';
import type { GridApi } from '../grid-api.ts';
import type { InputTable } from './input-table.ts';
import type { Questions, rowFiller } from './questions.ts';
import type { WeightSigns } from './responses.ts';

/** What a table's run is given. */

const SEARCHED_BATCHES = 100;

export interface StoredAnswer {
  readonly text: string;
  /** What its server has shown. */
  readonly signs?: WeightSigns | undefined;
  /** The `truncated_at` of its batch. */
  readonly truncatedAt?: string | undefined;
  /** Another server has taken over the table since. */
  readonly isReplaced?: true;
}

/** What a caller may keep for the next run. */
export interface StoredAnswers {
  /** The ended batches whose answers are all among these, so that they need not be read again. */
  readonly batches: readonly string[];
  /** By `custom_id`. */
  readonly answers: ReadonlyMap<string, StoredAnswer>;
  /** The newest batch, of any table, that their run knew. Later batches take precedence over these answers. */
  readonly newest?: Pick<Batch, 'id' | 'created_at'> | undefined;
  /** The digest or size that the server has listed with these answers. */
  readonly weights?: string | undefined;
  /** The model as their run found it. */
  readonly model?: CallableModel | undefined;
}

export const NO_ANSWERS: StoredAnswers = { batches: [], answers: new Map() };

/** The choice between keeping answers, and asking about all rows again. */
export interface KeepChoice {
  readonly cause: string;
  /** Asking again helps only if this holds. */
  readonly condition?: string | undefined;
  /** Such as "3 answers". */
  readonly answers: string;
  /** Keeps them without a question. */
  readonly option: '--same-weights' | '--mixed-weights';
}

export interface TableHost {
  readonly api: Pick<
    GridApi,
    'callableModel' | 'addFile' | 'openFile' | 'createBatch' | 'batches' | 'batch' | 'device' | 'requestRevisions' | 'discardAnswers'
  >;
  /** Repeats `poll` until `isOver`, also through an outage of the grid. */
  readonly follow: <T>(poll: () => Promise<T>, isOver: (state: T) => boolean) => Promise<T>;
  /** False asks about all rows again. It throws if nobody can be asked. */
  readonly keepsAnswers: (choice: KeepChoice) => Promise<boolean>;
  readonly onProgress: (text: string) => void;
}

export interface TablePlan {
  readonly model: CallableModel;
  /** No machine offers the model now, so `model` is that of an earlier run. */
  readonly isOffline: boolean;
  readonly questions: Questions;
  readonly table: InputTable;
  readonly stored: StoredAnswers;
  readonly sameWeights: boolean;
  readonly mixedWeights: boolean;
  readonly allServers: boolean;
  readonly askAgain: boolean;
  readonly fillerOf: ReturnType<typeof rowFiller>;
  /** `truncated_at` is the context at which texts are truncated, if they are. */
  readonly metadata: Readonly<Record<'table' | 'model' | 'name' | 'card', string> & { truncated_at?: string }>;
}

/** The model of a table's batch, as its run found it. */
export function cardOf({ metadata }: Batch): Pick<CallableModel, 'kind' | 'fingerprint' | 'context_length'> | undefined {
  return ifPossible(() => JSON.parse(metadata?.['card'] ?? '') as CallableModel) ?? undefined;
}

export function retried<T>(host: TableHost, request: () => Promise<T>): Promise<T> {
  return host.follow(request, () => true);
}

/** The batches among which a run finds its earlier ones, newest first. */
export async function latestBatches({ api }: TableHost): Promise<readonly Batch[]> {
  return (await api.batches(SEARCHED_BATCHES)).data;
}
