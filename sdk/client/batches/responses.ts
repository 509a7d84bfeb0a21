import { GridError } from '#runtime/errors.ts';

import type { GridApi } from '../grid-api.ts';
import { counted, listed } from '../pack/amounts.ts';
import { readLines } from '../pack/read-lines.ts';

/** Reads the files of batches, and describes their failures. */

/** The fields of a response that the clients read, for all endpoints. */
export interface ResponseBody {
  readonly error?: { readonly message: string; readonly code?: string | null } | null;
  readonly choices?: readonly {
    readonly finish_reason: string;
    readonly text?: string;
    readonly message?: { content: string | null; reasoning_content?: string; tool_calls?: unknown };
  }[];
  readonly usage?: { readonly completion_tokens?: number };
  readonly incomplete_details?: { readonly reason: string } | null;
  readonly data?: readonly { readonly embedding: string }[];
  readonly results?: readonly { readonly relevance_score: number }[];
  readonly converted_logits?: true;
}

/** What may show that an answer has other weights or settings than another, also of another run. */
export interface WeightSigns extends Partial<Readonly<Record<SharedSign, string | undefined>>> {
  readonly device: string;
  /** Servers of different origins may have different weights without any sign. */
  readonly origin?: string | undefined;
  /** These two are comparable only on one device. */
  readonly source?: string | undefined;
  readonly address?: string | undefined;
}

export type SharedSign = 'kind' | 'file' | 'model' | 'fingerprint' | 'contents' | 'template' | 'prompt' | 'sampling';

/** Also shows a restart on one device. */
export interface ServerSigns extends WeightSigns {
  readonly local: string;
  readonly seen_at: number;
  readonly stopped_at: number;
}

/** A line of an output file or an error file. A request that never ran has no `response`. */
export interface ResponseLine {
  readonly custom_id: string;
  readonly response: {
    readonly status_code?: number;
    readonly body: ResponseBody;
    readonly model_fingerprint?: string;
    readonly answered_at?: number;
    readonly model_weights?: string;
    readonly model_server?: ServerSigns;
  } | null;
  readonly error: ResponseBody['error'];
}

/** `where` names a request or a row. */
export interface Failure {
  readonly where: string;
  readonly reason: string;
  readonly code?: string | null | undefined;
  /** The answer is empty or endless, and neither reasoning nor a small limit of tokens explains that. */
  readonly isNoise?: boolean;
  /** The same request would fail again. */
  readonly isLasting?: boolean;
}

const MAX_REASONS = 5;

/** Yields the lines of a file of the grid as JSON, and nothing if the id is null. @throws GridError UNREACHABLE if the download breaks */
export async function* linesOfFile<Line>(api: Pick<GridApi, 'openFile'>, id: string | null): AsyncGenerator<Line> {
  if (id === null) return;
  const reader = (await api.openFile(id)).body?.getReader();
  const broken = (cause: unknown): Promise<never> => Promise.reject(new GridError('UNREACHABLE', `the download of ${id} broke`, { cause }));
  const read = async () => reader?.read().catch(broken);
  // Safari cannot iterate over a stream.
  async function* bytes(): AsyncGenerator<Uint8Array> {
    for (let next = await read(); next?.done === false; next = await read()) yield next.value;
  }
  for await (const lines of readLines({ name: id, bytes: bytes() }))
    for (const line of lines) if (line.trim() !== '') yield JSON.parse(line) as Line;
}

/** For a line of an error file. */
export function failureOf({ custom_id: where, response, error }: ResponseLine): Failure {
  const { message = 'the request failed', code } = error ?? response?.body.error ?? {};
  return { where, reason: message, code, isLasting: response?.status_code === 400 };
}

/** Whether a completion has reached its limit of tokens, or the end of the context. */
export function isCut({ choices = [], incomplete_details: incomplete }: ResponseBody): boolean {
  return incomplete?.reason === 'max_output_tokens' || choices.some((choice) => choice.finish_reason === 'length');
}

/** One line for each of the most frequent reasons. Those that differ only in numbers are reported with those of the first case. */
export function failureLines(failures: readonly Failure[]): string[] {
  const groups = [...Map.groupBy(failures, ({ reason }) => reason.replaceAll(/\d+/g, '')).values()].sort((a, b) => b.length - a.length);
  const lines = groups.slice(0, MAX_REASONS).map((group) => {
    const places = [...new Set(group.map(({ where }) => where))];
    return `${listed(places, 3)}: ${group[0]?.reason}`;
  });
  return groups.length > MAX_REASONS ? [...lines, `and ${counted(groups.length - MAX_REASONS, 'other reason')}`] : lines;
}
