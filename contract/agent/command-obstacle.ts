import { z } from 'zod';

/**
 * Why a machine runs no commands. The agent sends a code and the coordinator has the text, so that an untrusted machine cannot show other
 * users a shell command of its choice as advice.
 */
export const CommandObstacle = z.enum(['bubblewrap', 'perl', 'forbidden', 'selfTest']);
export type CommandObstacle = z.infer<typeof CommandObstacle>;
