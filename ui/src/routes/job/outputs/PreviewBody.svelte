<script lang="ts">
  import type { ShardOutput } from './read-output.ts';

  /** The start of an output, as a raster image or as text. `label` names the region of a text. */
  const { shown, name, label }: { shown: ShardOutput['shown']; name: string; label: string } = $props();
  const preview = $derived(shown?.preview);

  let imageUrl = $state<string | null>(null);
  $effect(() => {
    if (shown?.preview.kind !== 'image') return;
    const url = URL.createObjectURL(new Blob([shown.bytes], { type: shown.preview.type }));
    imageUrl = url;
    return () => {
      imageUrl = null;
      URL.revokeObjectURL(url);
    };
  });
</script>

{#if preview?.kind === 'image'}
  {#if imageUrl !== null}<img src={imageUrl} alt="Preview of {name}" />{/if}
{:else if preview?.kind === 'text' || preview?.kind === 'table'}
  <!-- svelte-ignore a11y_no_noninteractive_tabindex -- a scrolling region must be reachable by keyboard -->
  <div class="box well" role="region" aria-label={label} tabindex="0">
    {#if preview.kind === 'text'}
      <pre class="mono" data-verbatim>{preview.text}</pre>
    {:else}
      <table class="mono" data-verbatim>
        <thead><tr>{#each preview.rows[0] ?? [] as cell}{#if cell.trim() === ''}<td></td>{:else}<th scope="col">{cell}</th>{/if}{/each}</tr></thead>
        <tbody>{#each preview.rows.slice(1) as row}<tr>{#each row as cell}<td>{cell}</td>{/each}</tr>{/each}</tbody>
      </table>
    {/if}
  </div>
  {#if preview.isCut}<p class="quiet">This is the start of the output. Save it, or download the results, for all of it.</p>{/if}
{:else}
  <p class="quiet">There is no preview of this output. Save it, or download the results, to open it.</p>
{/if}

<style>
  .box {
    max-height: 420px;
    overflow: auto;
  }
  pre {
    padding: var(--sp-2) var(--sp-3);
  }
  table {
    border-collapse: collapse;
  }
  th,
  td {
    padding: 3px var(--sp-3);
    text-align: left;
    white-space: pre;
    border: solid var(--line);
    border-width: 0 1px 1px 0;
  }
  th {
    color: var(--ink-2);
    font-weight: inherit;
    background: var(--raise);
  }
  img {
    justify-self: start;
    max-width: 100%;
    max-height: 520px;
    border: 1px solid var(--line);
  }
</style>
