import { afterAll, beforeAll } from 'vitest';

import { badInputSuite } from './bad-input.suite.ts';
import { linkSuite } from './link.suite.ts';
import { type Scene, startScene } from './scene.ts';

let scene: Scene;
beforeAll(async () => {
  scene = await startScene();
});
afterAll(() => scene.end());

badInputSuite(() => scene, 60);
await linkSuite(() => scene, 10);
