import { connect } from 'corpgrid';

import { Room } from './room.js';

// Prints the messages of a room as they arrive: node follow.js [ROOM]
const chat = (await connect()).deployments.get('chat');
let printed = 0;
for await (const messages of chat.get(Room, process.argv[2] ?? 'lobby').watch()) {
  // A watch may skip versions, so one state can bring several new messages.
  for (const { number, name, text } of messages ?? []) if (number > printed) console.log(`${name}: ${text}`);
  printed = messages?.at(-1).number ?? 0;
}
