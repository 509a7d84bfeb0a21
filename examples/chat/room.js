import { ask, defineActor, protocol, Refusal } from 'corpgrid/actors';

const KEPT_MESSAGES = 100;

export const Room = protocol('room', { say: ask() });

/** A chat room. Its state is its last messages, which clients watch. */
export const rooms = defineActor({
  protocol: Room,
  start: (_context, room) => ({
    async say({ name, text } = {}) {
      if (typeof name !== 'string' || typeof text !== 'string') throw new Refusal('BAD_MESSAGE', 'a message has a name and a text');
      const messages = room.state ?? [];
      const number = (messages.at(-1)?.number ?? 0) + 1;
      await room.save([...messages, { number, name, text, at: new Date() }].slice(-KEPT_MESSAGES));
      return number;
    },
  }),
});
