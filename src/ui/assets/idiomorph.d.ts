/** What live.js uses of idiomorph.min.js. */
declare const Idiomorph: { morph(node: Element, html: string, options: object): unknown };
