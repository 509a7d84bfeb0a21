import { expect, it } from 'vitest';

import { editsOf, storedDraft, withEdits } from '../../../../ui/src/parts/form/draft-values.ts';

it('restores only the edited values, over those of today', () => {
  const edits = editsOf({ form: { cron: 'a', keep: 5, tags: [] } }, { form: { cron: 'a', keep: undefined, tags: ['x'] } });
  const stored = JSON.parse(JSON.stringify(storedDraft(edits)));
  expect(withEdits({ form: { cron: 'b', keep: 5, tags: [] } }, stored.edits)).toEqual({ form: { cron: 'b', keep: null, tags: ['x'] } });
});

it.each([
  ['env', 'N=5\nAPI_TOKEN=abc123'],
  ['env', 'DB=postgres://ann:hunter2@db.test/x'],
  ['script', 'fetch --password hunter2'],
  ['script', 'curl -H "Authorization: Bearer abc" x'],
  ['source', 'https://files.test/m.gguf?token=abcdef123456'],
  ['source', 'https://files.test/m.gguf?X-Amz-Signature=0a1b'],
  ['script', 'curl -u ann:hunter2 x'],
  ['notify', 'https://chat.test/hook'],
])('stores no secret in %s: %s', (field, value) => {
  expect(storedDraft(editsOf({ [field]: '' }, { [field]: value }))).toEqual({ edits: {}, withheld: { [`["${field}"]`]: [] } });
});

it.each(['N=5\nMODE=fast', 'python train.py --max-tokens 512 --rate={rate}', 'hf:Qwen/Qwen3-0.6B-GGUF', 'Be brief: no lists.'])(
  'stores %s',
  (text) => {
    expect(storedDraft({ '["script"]': text }).withheld).toEqual({});
  },
);
