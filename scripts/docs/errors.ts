import { ERRORS } from '#runtime/errors.ts';

import { table } from './markdown.ts';

export function errorsPage(): readonly string[] {
  const rows = Object.entries(ERRORS).map(([code, { status, meaning }]) => [`\`${code}\``, String(status), meaning]);
  return [
    '# Errors',
    'The CLI, the REST API and socket.io report every failure with one of these codes. `message` says what happened, `path` names the field ' +
      'at fault, and `fix` says what to do. The OpenAI API has [its own error format](reference/openai-api.md#errors).',
    table(['code', 'HTTP', 'meaning'], rows),
  ];
}
