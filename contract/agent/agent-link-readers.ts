import { z } from 'zod';

import { FromAgent, ToAgent } from './agent-link.ts';

/**
 * What both ends of an agent's link read its messages with: the schemas as code that zod makes of them, which takes a third to a seventh of
 * their time. What that code does not take goes to the schema itself, so refusals are worded as ever.
 */

const fromAgent = z.compile(FromAgent);
const toAgent = z.compile(ToAgent);

/** @throws ZodError */
export const readFromAgent = (raw: unknown): FromAgent => fromAgent.parse(raw);

/** @throws ZodError */
export const readToAgent = (raw: unknown): ToAgent => toAgent.parse(raw);
