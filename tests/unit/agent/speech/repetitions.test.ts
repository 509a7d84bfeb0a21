import { expect, it } from 'vitest';

import { withoutRepetitions } from '#agent/speech/repetitions.ts';

const HEARD = [
  { start: 21, end: 24, text: '好的，我们明天再讨论。' },
  { start: 24, end: 27, text: ' Yes, our lawyer walked past' },
  { start: 27, end: 28, text: ' although nobody was listening.' },
];

it.for([
  ['a repetition that takes no time', 28, ' Our lawyer walked past, although nobody was listening.', false],
  ['a spoken repetition', 30, ' Our lawyer walked past.', true],
  ['new text', 28, ' The farmer walked past.', true],
  ['a single word', 28, ' Yes.', true],
  ['a Chinese sentence that takes no time', 28, '我们明天再讨论。', false],
  ['a Chinese word', 28, '好的。', true],
] as const)('judges %s', ([, end, text, isKept]) => {
  const segment = { start: 28, end, text };
  expect(withoutRepetitions([...HEARD, segment])).toEqual(isKept ? [...HEARD, segment] : HEARD);
});
