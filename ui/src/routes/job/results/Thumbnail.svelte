<script lang="ts">
  import { onMount } from 'svelte';

  import { useSession } from '../../../app/context.ts';
  import { imageTypeOf, MAX_IMAGE_BYTES } from '../outputs/image-type.ts';
  import type { Output } from './output-index.ts';
  import { readFile } from './read-file.ts';

  /** A picture, which is downloaded when it comes into view. The parent creates a new instance for each file. */
  const { job, file }: { job: string; file: Output } = $props();
  const { http } = useSession();
  let frame: HTMLElement;
  let url = $state<string | null>(null);
  let hasFailed = $state(false);

  async function load(signal: AbortSignal): Promise<void> {
    // Hashing a page of photos would block the page. Opening or saving one checks it.
    const blob = file.size > MAX_IMAGE_BYTES ? new Blob() : await readFile(http, job, file, file.size, signal, { isChecked: false });
    const type = imageTypeOf(new Uint8Array(await blob.slice(0, 16).arrayBuffer()));
    if (type === undefined) hasFailed = true;
    else if (!signal.aborted) url = URL.createObjectURL(new Blob([blob], { type }));
  }

  onMount(() => {
    const removed = new AbortController();
    const observer = new IntersectionObserver(
      (entries) => {
        if (!entries.some(({ isIntersecting }) => isIntersecting)) return;
        observer.disconnect();
        load(removed.signal).catch(() => (hasFailed = true));
      },
      { rootMargin: '400px' },
    );
    observer.observe(frame);
    return () => {
      observer.disconnect();
      removed.abort();
      if (url !== null) URL.revokeObjectURL(url);
    };
  });
</script>

<span class="well footnote" bind:this={frame}>
  {#if hasFailed}No preview{:else if url !== null}<img src={url} alt="" decoding="async" onerror={() => (hasFailed = true)} />{/if}
</span>

<style>
  span {
    position: relative;
    display: grid;
    place-items: center;
    aspect-ratio: 4 / 3;
    margin-bottom: var(--sp-1);
    overflow: clip;
  }
  img {
    position: absolute;
    width: 100%;
    height: 100%;
    object-fit: contain;
  }
</style>
