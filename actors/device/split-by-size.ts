import type { AttemptSpec } from '#contract/agent/agent-link.ts';
import { DEFAULT_LIMITS } from '#runtime/link/limits.ts';
import { messageSize } from '#runtime/link/message-size.ts';

/** The target size of a message. The link fragments larger ones, and refuses those above 8 MiB. */
const MAX_MESSAGE_BYTES = 1_048_576;
/** The estimated size of one reference to an object in a command, with its download URL. */
const BODY_BYTES = 1_024;

function bytesOf({ input, args, process }: AttemptSpec): number {
  const { hosts = [], namedHosts = [], credentials } = process?.access ?? {};
  const texts =
    process === undefined
      ? args
      : [args, process.argv ?? [], process.outputs ?? [], hosts, namedHosts, ...Object.entries(process.env)].flat();
  const bodies = 1 + input.length + (process === undefined ? 0 : 3 + process.bundles.length);
  const inline = input.reduce((sum, { bytes }) => sum + (bytes?.length ?? 0), credentials?.length ?? 0);
  const build = process?.build === undefined ? 0 : JSON.stringify(process.build).length;
  return BODY_BYTES * bodies + build + inline + texts.reduce((sum, text) => sum + 3 * text.length, 0);
}

/** Whether the link would refuse the command. It is encoded only if its estimated size is large. */
export function isTooLarge(command: AttemptSpec): boolean {
  if (bytesOf(command) <= MAX_MESSAGE_BYTES) return false;
  try {
    messageSize(command, DEFAULT_LIMITS.messageBytes);
    return false;
  } catch {
    return true;
  }
}

/** Groups commands into messages of about MAX_MESSAGE_BYTES. */
export function splitBySize(commands: readonly AttemptSpec[]): AttemptSpec[][] {
  const groups: AttemptSpec[][] = [];
  let room = 0;
  for (const one of commands) {
    const bytes = bytesOf(one);
    room -= bytes;
    const last = groups.at(-1);
    if (last !== undefined && room >= 0) {
      last.push(one);
    } else {
      groups.push([one]);
      room = MAX_MESSAGE_BYTES - bytes;
    }
  }
  return groups;
}
