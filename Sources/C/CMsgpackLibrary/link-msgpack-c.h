// Including this header links libmsgpack-c; see module.modulemap.
