<script lang="ts">
  /** A raised band of headline figures. */
  const { figures }: { figures: readonly { readonly label: string; readonly value: string; readonly note?: string }[] } = $props();
</script>

<dl>
  {#each figures as { label, value, note } (label)}
    <div class="caption">
      <dt>{label}</dt>
      <dd><b>{value}</b></dd>
      {#if note}<dd>{note}</dd>{/if}
    </div>
  {/each}
</dl>

<style>
  dl {
    display: grid;
    grid-auto-columns: minmax(0, 1fr);
    grid-auto-flow: column;
    gap: 1px;
    overflow: hidden;
    background: var(--line);
    border: 1px solid var(--line);
    border-radius: var(--r-2);
  }
  div {
    padding: var(--sp-3) var(--sp-4);
    background: var(--raise);
  }
  b {
    color: var(--ink);
    font-size: var(--fs-5);
    font-stretch: 106%;
    letter-spacing: -0.01em;
  }
  @media (max-width: 860px) {
    dl {
      grid-template-columns: repeat(2, minmax(0, 1fr));
      grid-auto-flow: row;
    }
    /* Alone in its row. */
    div:last-child:nth-child(odd) {
      grid-column: 1 / -1;
    }
    b {
      font-size: var(--fs-4);
    }
  }
</style>
