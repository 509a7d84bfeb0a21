import { z } from 'zod';

/**
 * Why a machine runs no commands. The agent sends a code and the coordinator has the text, so that an untrusted machine cannot put a
 * command of its own before other users.
 */
export const CommandObstacle = z.enum(['bubblewrap', 'perl', 'forbidden', 'selfTest']);
export type CommandObstacle = z.infer<typeof CommandObstacle>;
