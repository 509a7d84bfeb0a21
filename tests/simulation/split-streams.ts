import type { AnswerStatement } from '#contract/receipts/answer-receipt.ts';
import { type Machine, SplitWorld, type Stream } from '#tests/support/split-world.ts';

/** Steps that the tests of split models share. */

export const ASK = { timeoutMs: 20_000 };
export const THREE = { a: {}, b: {}, c: {} };
export const TOKENS = 200;
export const TRUSTED = { trusted: true };

/** Starts a long completion and returns in its middle, with the machines of its stages. */
export async function streaming(world: SplitWorld, at = 'one'): Promise<{ stream: Stream; chain: Machine[] }> {
  const stream = await world.stream(TOKENS, { at });
  await world.until(() => stream.text.length > 20);
  return { stream, chain: await world.chain(at) };
}

export async function failureOf(world: SplitWorld, stream: Stream): Promise<Stream['end']> {
  await world.until(() => stream.end !== undefined, 60_000);
  return stream.end;
}

export async function statementOf(world: SplitWorld, { id }: Stream): Promise<AnswerStatement> {
  await world.host.advance(500);
  return JSON.parse((await world.store.findAnswer(id))?.statement ?? '{}') as AnswerStatement;
}

export const loads = (machines: readonly Machine[]): number[] => machines.map(({ stages }) => stages.length);
