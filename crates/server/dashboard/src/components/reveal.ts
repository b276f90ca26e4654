/** A `ref` that scrolls a new message into view. Enter submits from any field, which can be far from it. */
export const reveal = (element?: Element | null) =>
  void element?.scrollIntoView({ block: "center" });
