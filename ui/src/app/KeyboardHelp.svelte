<script lang="ts">
  import Button from '../parts/Button.svelte';
  import Dialog from '../parts/Dialog.svelte';
  import type { Shortcut } from './shortcuts.ts';

  const { shortcuts }: { shortcuts: readonly Shortcut[] } = $props();
  let dialog: Dialog;

  const grid = [
    { keys: ['←', '→', '↑', '↓'], label: 'Move the cursor' },
    { keys: ['Page ↑', 'Page ↓'], label: 'Move five rows' },
    { keys: ['Home', 'End'], label: 'First and last cell' },
    { keys: ['Enter'], label: 'Open the cell under the cursor' },
  ];

  export function toggle(): void {
    dialog.toggle();
  }
  export function isOpen(): boolean {
    return dialog.isOpen();
  }
</script>

{#snippet list(rows: readonly { readonly keys: readonly string[]; readonly label: string }[])}
  <dl>
    {#each rows as row (row.label)}
      <div class="beside"><dt>{row.label}</dt><dd>{#each row.keys as key (key)}<kbd>{key}</kbd>{/each}</dd></div>
    {/each}
  </dl>
{/snippet}

<Dialog bind:this={dialog} title="Keyboard" wide>
  {#snippet children(close)}
    {@render list([{ keys: ['Ctrl or ⌘', 'k'], label: 'Open the command palette' }, ...shortcuts])}
    <h3 class="footnote">In a grid of shards, or on the cluster map</h3>
    {@render list(grid)}
    <p class="dialog-end"><Button onclick={close}>Close</Button></p>
  {/snippet}
</Dialog>

<style>
  h3 {
    font-weight: 500;
  }
  dl {
    columns: 280px;
    column-gap: var(--sp-6);
  }
  dl div {
    gap: var(--sp-3);
    break-inside: avoid;
    justify-content: space-between;
    min-height: 34px;
    border-bottom: 1px solid var(--line);
  }
  dd {
    display: flex;
    flex: none;
    gap: 4px;
  }
</style>
