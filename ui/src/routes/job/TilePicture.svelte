<script lang="ts">
  import { onDestroy } from 'svelte';

  import type { View } from '#contract/jobs/view.ts';
  import type { ProblemJson } from '#contract/api/live.ts';

  import { useSession } from '../../app/context.ts';
  import { stateOfByte } from '../../charts/cell-kinds.ts';
  import { canvasScale, rgbToRgba, tileOf } from '../../charts/tile-layout.ts';
  import { createTileQueue } from '../../charts/tile-queue.ts';
  import type { JobView } from '../../live/job-watch.ts';
  import { asProblem } from '../../live/problem.ts';
  import Button from '../../parts/Button.svelte';
  import { count, percent } from '../../parts/format.ts';
  import Problem from '../../parts/Problem.svelte';
  import { saveFile } from '../../parts/save-file.ts';
  import Section from '../../parts/Section.svelte';

  /** The picture that a job's shards render. Each tile is drawn as soon as it is accepted. */
  interface Props {
    job: string;
    name: string;
    picture: View;
    tiles: number;
    view: JobView;
    onchoose: (shard: number) => void;
  }
  const { job, name, picture, tiles, view, onchoose }: Props = $props();
  const { http, timing } = useSession();

  let canvas: HTMLCanvasElement;
  const drawn = new Set<number>();
  let painted = $state(0);
  /** Why the last tile request failed. It is retried. */
  let problem = $state.raw<ProblemJson | null>(null);
  /** An output that does not have the size of its tile. */
  let sizeProblem = $state.raw<ProblemJson | null>(null);
  // svelte-ignore state_referenced_locally -- a job's picture never changes its size
  const scale = canvasScale(picture);
  // svelte-ignore state_referenced_locally
  const width = Math.round(picture.width * scale);
  // svelte-ignore state_referenced_locally
  const height = Math.round(picture.height * scale);

  // svelte-ignore state_referenced_locally
  const queue = createTileQueue({
    timing,
    fetch: (shard, signal) => http.outputBytes(job, shard, signal),
    arrived: paint,
    failed: (shard, error) => (problem = asProblem(error, { code: 'INTERNAL', message: `Tile ${shard} could not be fetched.` })),
  });
  onDestroy(() => queue.close());

  $effect(() => {
    void view.version;
    const ready = new Set<number>();
    for (let shard = 0; shard < tiles; shard++) {
      const state = stateOfByte(view.states[shard]);
      if (state === 'provisional' || state === 'sealed') ready.add(shard);
    }
    queue.want(ready);
  });

  function paint(shard: number, bytes: Uint8Array): void {
    problem = null;
    const tile = tileOf(picture, shard);
    if (!tile) return;
    const pixels = rgbToRgba(bytes, tile);
    if (!pixels) {
      sizeProblem = { code: 'BAD_REQUEST', message: `Shard ${shard} returned ${count(bytes.length)} bytes; its tile of ${tile.width} × ${tile.height} pixels needs ${count(tile.width * tile.height * 3)}.` };
      return;
    }
    const pen = canvas.getContext('2d');
    if (!pen) return;
    const image = new ImageData(pixels, tile.width, tile.height);
    if (scale === 1) {
      pen.putImageData(image, tile.x, tile.y);
    } else {
      const stage = document.createElement('canvas');
      stage.width = tile.width;
      stage.height = tile.height;
      stage.getContext('2d')?.putImageData(image, 0, 0);
      pen.drawImage(stage, tile.x * scale, tile.y * scale, tile.width * scale, tile.height * scale);
    }
    drawn.add(shard);
    painted = drawn.size;
  }

  function onclick(event: MouseEvent): void {
    const box = canvas.getBoundingClientRect();
    const x = ((event.clientX - box.left) / box.width) * picture.width;
    const y = ((event.clientY - box.top) / box.height) * picture.height;
    const shard = Math.floor(y / picture.tile) * Math.ceil(picture.width / picture.tile) + Math.floor(x / picture.tile);
    if (shard >= 0 && shard < tiles) onchoose(shard);
  }
  function save(): void {
    canvas.toBlob((blob) => blob && saveFile(`${name}.png`, blob), 'image/png');
  }
</script>

{#snippet controls()}
  <Button disabled={painted < tiles} title={painted < tiles ? 'Some tiles are still missing.' : undefined} onclick={save}>
    Save picture{scale < 1 ? ` at ${percent(scale, 1)}` : ''}
  </Button>
{/snippet}

<Section title="Picture" hint="{count(picture.width)} × {count(picture.height)} pixels, {count(painted)} of {count(tiles)} tiles painted" {controls}>
  {#if sizeProblem}<Problem problem={sizeProblem} />{/if}
  {#if problem}<Problem {problem} title="A part of the picture could not be fetched." again />{/if}
  <div role="img" aria-label="The picture so far: {count(painted)} of {count(tiles)} tiles">
    <canvas bind:this={canvas} {width} {height} {onclick} style:--columns={picture.width / picture.tile} style:--rows={picture.height / picture.tile}></canvas>
  </div>
</Section>

<style>
  :global(.notice) + div {
    margin-top: var(--sp-3);
  }
  canvas {
    display: block;
    width: auto;
    max-width: 100%;
    max-height: 68vh;
    min-width: min(100%, 320px);
    cursor: pointer;
    background:
      linear-gradient(var(--bg) 1px, transparent 1px) 0 0 / 100% calc(100% / var(--rows)),
      linear-gradient(90deg, var(--bg) 1px, transparent 1px) 0 0 / calc(100% / var(--columns)) 100%,
      var(--line);
  }
</style>
