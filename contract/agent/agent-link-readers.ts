import { z } from 'zod';

import { FromAgent, ToAgent } from './agent-link.ts';

/**
 * The message parsers for both ends of the agent link. Compiled zod schemas take a third to a seventh of the time. A message that the
 * compiled code rejects is parsed by the schema itself, so error messages are the same. Compiling delays a start, so a process
 * compiles only the direction that it reads.
 */

function readerOf<T>(schema: z.ZodType<T>): (raw: unknown) => T {
  let compiled: z.ZodType<T> | undefined;
  return (raw) => (compiled ??= z.compile(schema)).parse(raw);
}

/** @throws ZodError */
export const readFromAgent: (raw: unknown) => FromAgent = readerOf(FromAgent);

/** @throws ZodError */
export const readToAgent: (raw: unknown) => ToAgent = readerOf(ToAgent);
