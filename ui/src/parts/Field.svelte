<script lang="ts">
  import type { Snippet } from 'svelte';

  /** A label and a hint around one control, which spreads the attributes that it is given: `<input {...control} bind:value />`. */
  interface Props {
    label: string;
    hint?: string | undefined;
    /** For a checkbox: the label follows the control. */
    inline?: boolean;
    children: Snippet<[control: { id: string; 'aria-describedby': string | undefined }]>;
  }
  const { label, hint, inline = false, children }: Props = $props();
  const id = $props.id();
</script>

<div class={['stack', { inline }]}>
  <label class="caption" for={id}>{label}</label>
  {@render children({ id, 'aria-describedby': hint ? `${id}-hint` : undefined })}
  {#if hint}<p class="footnote" id="{id}-hint">{hint}</p>{/if}
</div>

<style>
  div {
    gap: var(--sp-1);
    align-content: start;
  }
  label {
    font-weight: 520;
  }
  div > :global(:is(input:not([type='checkbox'], [type='range']), select, textarea)) {
    width: 100%;
    min-height: 30px;
    padding: 4px 10px;
    background: var(--field);
    border: 1px solid var(--line-strong);
    border-radius: var(--r-2);
    outline-offset: -1px;
  }
  div > :global(textarea) {
    resize: vertical;
  }
  div > :global(::placeholder) {
    font-style: italic;
  }
  .inline {
    grid-template-columns: auto minmax(0, 1fr);
    column-gap: var(--sp-2);
    align-items: center;
  }
  .inline label {
    grid-area: 1 / 2;
    color: inherit;
    font: inherit;
  }
  .inline p {
    grid-column: 2;
  }
</style>
