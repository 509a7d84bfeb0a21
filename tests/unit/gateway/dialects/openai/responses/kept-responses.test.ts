import { expect, it } from 'vitest';

import { KeptResponses } from '#gateway/dialects/openai/responses/kept-responses.ts';
import { parseResponsesRequest, type ResponsesRequest } from '#gateway/dialects/openai/responses/schema-responses.ts';
import { virtualHost } from '#runtime/simulation/virtual-host.ts';

const MINUTE = 60_000;
const host = virtualHost(1);
const subject = (): KeptResponses => new KeptResponses(host, 10 * MINUTE);

/** An exchange with input of this size, whose response is the input in capitals. */
function exchange(kept: KeptResponses, id: string, text: string, previous?: string, key = 'anna'): ResponsesRequest {
  const body = { model: 'tiny', input: text, ...(previous !== undefined && { previous_response_id: previous }) };
  const request = parseResponsesRequest(body, () => 1, kept.of(key));
  const answer = { type: 'message' as const, id: `msg_${id}`, role: 'assistant' as const, content: text.toUpperCase() };
  if (request.added !== null)
    kept.keep({
      id,
      keyId: key,
      exchange: { previous: request.added.previous, items: [...request.added.items, answer] },
      response: { id },
    });
  return request;
}

const output = ({ chat }: ResponsesRequest): unknown => chat.request.messages?.map(({ content }) => content);

it('a conversation continues from a stored response, and can branch there', () => {
  const kept = subject();
  exchange(kept, 'r1', 'one');
  expect(output(exchange(kept, 'r2', 'two', 'r1'))).toEqual(['one', 'ONE', 'two']);
  expect(output(exchange(kept, 'r3', 'three', 'r2'))).toEqual(['one', 'ONE', 'two', 'TWO', 'three']);
  expect(output(exchange(kept, 'r4', 'four', 'r1'))).toEqual(['one', 'ONE', 'four']);
});

it('a referenced item takes the position of its reference', () => {
  const kept = subject();
  exchange(kept, 'r1', 'one');
  const input = [
    { role: 'user', content: 'one' },
    { type: 'item_reference', id: 'msg_r1' },
    { role: 'user', content: 'two' },
  ];
  expect(output(parseResponsesRequest({ model: 'tiny', input }, () => 1, kept.of('anna')))).toEqual(['one', 'ONE', 'two']);
});

it('a key cannot read the responses of another key', () => {
  const kept = subject();
  exchange(kept, 'r1', 'one');
  expect(() => exchange(kept, 'r2', 'two', 'r1', 'eve')).toThrow(/not found/);
  expect(() => kept.of('eve').item('msg_r1', 'input[0].id')).toThrow(/not found/);
  expect([kept.find('r1', 'eve'), kept.forget('r1', 'eve'), kept.find('r1', 'anna')?.id]).toEqual([null, false, 'r1']);
});

it('responses expire, can be deleted, and are not stored if the client opts out', async () => {
  const kept = subject();
  exchange(kept, 'r1', 'one');
  await host.advance(9 * MINUTE);
  exchange(kept, 'r2', 'two', 'r1');
  await host.advance(2 * MINUTE);
  expect([kept.find('r1', 'anna'), kept.find('r2', 'anna')?.id]).toEqual([null, 'r2']);
  // Its input is still stored with it.
  expect(output(exchange(kept, 'r3', 'three', 'r2'))).toEqual(['one', 'ONE', 'two', 'TWO', 'three']);
  expect([kept.forget('r2', 'anna'), kept.find('r2', 'anna')]).toEqual([true, null]);
  const { added, echo } = parseResponsesRequest({ model: 'tiny', input: 'x', store: false }, () => 1, kept.of('anna'));
  expect([added, echo['store']]).toEqual([null, false]);
});

it('the oldest responses are evicted at the memory limit', () => {
  const kept = subject();
  const text = 'x'.repeat(1_000_000);
  for (let n = 0; n < 300; n++) {
    kept.keep({ id: `r${n}`, keyId: 'anna', exchange: { previous: null, items: [{ role: 'user', content: text }] }, response: {} });
  }
  expect([kept.find('r0', 'anna'), kept.find('r299', 'anna')?.id]).toEqual([null, 'r299']);
});

it('earlier responses count towards the memory limit while their conversation is stored', async () => {
  const kept = subject();
  const long = (id: string): void => {
    kept.keep({ id, keyId: 'anna', exchange: { previous: null, items: [{ role: 'user', content: 'x'.repeat(1_000_000) }] }, response: {} });
  };
  for (let n = 0; n < 200; n++) long(`long${n}`);
  await host.advance(9 * MINUTE);
  for (let n = 0; n < 200; n++) exchange(kept, `short${n}`, 'and?', `long${n}`);
  await host.advance(2 * MINUTE);
  expect([kept.find('long0', 'anna'), kept.find('short0', 'anna')?.id]).toEqual([null, 'short0']);
  for (let n = 0; n < 200; n++) long(`more${n}`);
  expect([kept.find('short0', 'anna'), kept.find('short199', 'anna')?.id, kept.find('more0', 'anna')?.id]).toEqual([
    null,
    'short199',
    'more0',
  ]);
});

it('a client that references each item of its conversation keeps the earliest ones', async () => {
  const kept = subject();
  exchange(kept, 'r1', 'one');
  await host.advance(9 * MINUTE);
  const input = [{ type: 'item_reference', id: 'msg_r1' }, { role: 'user', content: 'two' }]; // prettier-ignore
  const { added } = parseResponsesRequest({ model: 'tiny', input }, () => 1, kept.of('anna'));
  kept.keep({ id: 'r2', keyId: 'anna', exchange: { previous: null, items: added?.items ?? [] }, response: {} });
  const again = (): unknown => kept.of('anna').item('msg_r1', 'input[0].id');
  kept.keep({ id: 'r3', keyId: 'anna', exchange: { previous: null, items: added?.items ?? [] }, response: {} });
  kept.forget('r3', 'anna');
  await host.advance(2 * MINUTE);
  expect(again()).toMatchObject({ content: 'ONE' });
  kept.forget('r2', 'anna');
  expect(again).toThrow(/not found/);
});

it('a key cannot replace an item of another key by sending its id', () => {
  const kept = subject();
  exchange(kept, 'r1', 'one');
  const items = [{ type: 'message' as const, role: 'assistant' as const, content: 'mine', id: 'msg_r1' }];
  kept.keep({ id: 'r2', keyId: 'eve', exchange: { previous: null, items }, response: {} });
  expect(kept.of('anna').item('msg_r1', 'input[0].id')).toMatchObject({ content: 'ONE' });
});

it('a short request that references a long item thousands of times is refused before expansion', () => {
  const kept = subject();
  const part = { type: 'input_text' as const, text: ' '.repeat(500_000) };
  kept.keep({
    id: 'r1',
    keyId: 'anna',
    exchange: { previous: null, items: [{ role: 'user', content: [part, part], id: 'msg_1' }] },
    response: {},
  });
  const input = Array.from({ length: 10_000 }, () => ({ type: 'item_reference', id: 'msg_1' }));
  expect(() => parseResponsesRequest({ model: 'tiny', input }, () => 1, kept.of('anna'))).toThrow(/too large/);
});

it('a response that is never requested again still expires', async () => {
  const own = virtualHost(2);
  exchange(new KeptResponses(own, 10 * MINUTE), 'r1', 'one');
  expect(own.pendingTimers).toBe(1);
  // The sweep repeats as long as anything is left to expire.
  await own.advance(11 * MINUTE);
  expect(own.pendingTimers).toBe(0);
});
