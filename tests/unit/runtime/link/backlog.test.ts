import { describe, expect, it } from 'vitest';

import { Backlog } from '#runtime/link/backlog.ts';
import type { Lane } from '#runtime/link/lane.ts';

function link(capacity: { [L in Lane]: number }, maxMessages = 10) {
  const sent: string[] = [];
  const state = { closed: false };
  const laneOf = (message: string): Lane => (message.startsWith('c') ? 'control' : 'data');
  const backlog = new Backlog<string>({
    send(message) {
      if (state.closed) return 'closed';
      if (message.endsWith('!')) throw new Error(`${message} is too large`);
      if (capacity[laneOf(message)] === 0) return 'full';
      capacity[laneOf(message)] -= 1;
      sent.push(message);
      return 'accepted';
    },
    lane: laneOf,
    maxMessages,
  });
  return { backlog, sent, capacity, state };
}

describe('messages that wait for the window', () => {
  it('go in the order of their lane, and a full lane does not hold up the other', () => {
    const { backlog, sent, capacity } = link({ control: 1, data: 1 });
    for (const message of ['d1', 'd2', 'c1', 'c2', 'd3']) expect(backlog.send(message)).toBe('accepted');
    expect(sent).toEqual(['d1', 'c1']);
    expect(backlog.size).toBe(3);
    Object.assign(capacity, { data: 1 });
    backlog.flush();
    expect(sent).toEqual(['d1', 'c1', 'd2']);
    // Capacity that became free meanwhile goes to the oldest messages.
    Object.assign(capacity, { data: 1 });
    backlog.send('d4');
    expect(sent).not.toContain('d4');
    Object.assign(capacity, { control: 5, data: 5 });
    backlog.flush();
    expect(sent).toEqual(['d1', 'c1', 'd2', 'c2', 'd3', 'd4']);
    expect(backlog).toMatchObject({ size: 0, moved: 4 });
  });

  it('notify their sender when the link has accepted them', () => {
    const { backlog, capacity } = link({ control: 1, data: 0 });
    const taken: string[] = [];
    for (const message of ['c1', 'c2']) backlog.send(message, () => taken.push(message));
    expect(taken).toEqual(['c1']);
    capacity.control = 1;
    backlog.flush();
    expect(taken).toEqual(['c1', 'c2']);
  });

  it('are sent once and block nothing when the link cannot carry one of them', () => {
    const { backlog, sent, capacity } = link({ control: 0, data: 0 });
    const taken: string[] = [];
    for (const message of ['d1', 'd2!', 'd3', 'c1']) backlog.send(message, () => taken.push(message));
    Object.assign(capacity, { control: 9, data: 9 });
    expect(() => backlog.flush()).toThrow('d2! is too large');
    backlog.flush();
    expect(sent).toEqual(['c1', 'd1', 'd3']);
    expect(taken).toEqual(['c1', 'd1', 'd2!', 'd3']);
    expect(backlog.size).toBe(0);
  });

  it('are bounded, can be removed, and are dropped once the link is closed', () => {
    const { backlog, sent, capacity, state } = link({ control: 0, data: 0 }, 2);
    expect(['c1', 'd1', 'd2'].map((message) => backlog.send(message))).toEqual(['accepted', 'accepted', 'full']);
    expect(backlog.remove((message) => message === 'c1')).toBe(true);
    expect(backlog.remove((message) => message === 'c1')).toBe(false);
    capacity.control = 9;
    state.closed = true;
    backlog.flush();
    expect(sent).toEqual([]);
    backlog.clear();
    expect(backlog.size).toBe(0);
    expect(backlog.send('c9')).toBe('closed');
  });
});
