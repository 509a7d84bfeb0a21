/**
 * An error as the agent's log may show it if it arose while handling a job or a prompt. Its message and its fields may quote file names,
 * arguments or output, so only its class, its system code and its stack frames remain.
 */
export function withoutJobData(error: unknown): Error {
  if (!(error instanceof Error)) return new Error(typeof error);
  const { code, syscall } = (error.cause instanceof Error && 'syscall' in error.cause ? error.cause : error) as NodeJS.ErrnoException;
  const bare = new Error([error.constructor.name, code, syscall].filter((part) => typeof part === 'string').join(' '));
  const { stack = '', message } = error;
  // A message may have lines that look like frames. A stack without the message was made for a different message.
  const start = stack.indexOf(message);
  const lines = start < 0 ? [] : stack.slice(start + message.length).split('\n');
  bare.stack = [bare.message, ...lines.filter((line) => line.startsWith('    at '))].join('\n');
  return bare;
}
